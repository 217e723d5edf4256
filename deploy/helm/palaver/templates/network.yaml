{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  {{- include "palaver.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "palaver.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: clients}]
      from: {{ toJson .Values.networkPolicy.clients }}
    {{- if .Values.media.enabled }}
    # Open to all, because both clients and other nodes send media here.
    - ports: [{port: media, protocol: UDP}, {port: media-tcp}]
    {{- end }}
    {{- if include "palaver.turnPort" . }}
    # Open to all, because both clients and the TURN servers of other nodes send here.
    - ports: [{port: turn, protocol: UDP}]
    {{- end }}
    - ports: [{port: http}]
      from: {{ toJson (concat (.Values.networkPolicy.operators | default (list (dict "podSelector" dict))) .Values.networkPolicy.prometheus) }}
    - ports:
        - {port: gossip, protocol: UDP}
        - {port: links}
        # Gossip and links of the workers 2 to 64. A range would also open their side ports.
        {{- range untilStep 7892 8513 10 }}
        - {port: {{ . }}, protocol: UDP}
        - {port: {{ . }}}
        {{- end }}
      from:
        - podSelector:
            matchLabels:
              {{- include "palaver.selector" . | nindent 14 }}
        {{- range .Values.networkPolicy.nodes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
