apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  {{- include "palaver.metadata" . | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- if eq .Values.service.type "LoadBalancer" }}
  # Preserves the addresses of clients. Otherwise all clients of a machine would share the limits of one address.
  externalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- include "palaver.selector" . | nindent 4 }}
  ports:
    - {name: clients, port: 7880, targetPort: clients}
    {{- if eq .Values.service.type "LoadBalancer" }}
    # Port of wss://HOST/v1, to which clients reconnect.
    - {name: wss, port: 443, targetPort: clients}
    {{- end }}
---
# Service through which nodes discover each other, including nodes that are not ready yet.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  {{- include "palaver.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "palaver.selector" . | nindent 4 }}
  ports:
    - {name: gossip, port: 7882, protocol: UDP, targetPort: gossip}
    - {name: links, port: 7882, targetPort: links}
{{- if and .Values.media.enabled .Values.media.nodePort }}
{{- /* A client-side patch would change only one of the two ports: see palaver.container. */}}
{{- with lookup "v1" "Service" .Release.Namespace (printf "%s-media" .Release.Name) }}
{{- range .spec.ports }}
{{- if ne (int .nodePort) (int $.Values.media.nodePort) }}
{{- $remedy := printf "kubectl delete service --namespace %s %s-media" $.Release.Namespace $.Release.Name }}
{{- fail (printf "the media service has node port %d instead of media.nodePort: run `%s`, and upgrade again" (int .nodePort) $remedy) }}
{{- end }}
{{- end }}
{{- end }}
---
# Service that routes media to the node on the same machine. A draining node is not ready, but still has calls.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-media
  {{- include "palaver.metadata" . | nindent 2 }}
spec:
  type: NodePort
  externalTrafficPolicy: Local
  publishNotReadyAddresses: true
  selector:
    {{- include "palaver.selector" . | nindent 4 }}
  ports:
    - {name: media, port: 7883, nodePort: {{ .Values.media.nodePort }}, protocol: UDP, targetPort: media}
    - {name: media-tcp, port: 7883, nodePort: {{ .Values.media.nodePort }}, targetPort: media-tcp}
{{- end }}
{{- $turnPort := include "palaver.turnPort" . }}
{{- if and $turnPort (or .Values.turn.host .Values.media.nodePort) }}
---
# Service for STUN and TURN. STUN must see the addresses of clients, so packets stay on the machine at which they arrive.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-turn
  {{- include "palaver.metadata" . | nindent 2 }}
  annotations: {{ toJson .Values.turn.annotations }}
spec:
  type: {{ if .Values.turn.host }}LoadBalancer{{ else }}NodePort{{ end }}
  externalTrafficPolicy: Local
  selector:
    {{- include "palaver.selector" . | nindent 4 }}
  ports:
    - {name: turn, port: 3478{{ if not .Values.turn.host }}, nodePort: {{ $turnPort }}{{ end }}, protocol: UDP, targetPort: turn}
{{- end }}
