{{- if .Values.ingress.enabled }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .Release.Name }}
  {{- include "palaver.metadata" . | nindent 2 }}
  annotations: {{ toJson .Values.ingress.annotations }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  tls:
    - hosts: [{{ .Values.host | quote }}]
      {{- with .Values.ingress.tlsSecret }}
      secretName: {{ . }}
      {{- end }}
  rules:
    - host: {{ .Values.host | quote }}
      http:
        paths:
          - path: /v1
            pathType: Exact
            backend: {service: {name: {{ .Release.Name }}, port: {name: clients}}}
          {{- /* Encoders and players (doors.whip), LiveKit's SDKs (doors.livekit), PeerJS with its default path and key, and y-webrtc */}}
          {{- range list "/whip" "/whep" "/agent" "/rtc" "/twirp" "/peerjs" "/y-webrtc" "/ice-servers" }}
          - path: {{ . }}
            pathType: Prefix
            backend: {service: {name: {{ $.Release.Name }}, port: {name: clients}}}
          {{- end }}
          {{- /* The meeting page. Without it, the other paths of the host stay free for an application. */}}
          {{- if regexMatch `(?m)^\s*(http\.)?demo\s*=\s*true` .Values.settings }}
          - path: /
            pathType: Prefix
            backend: {service: {name: {{ .Release.Name }}, port: {name: clients}}}
          {{- end }}
{{- end }}
