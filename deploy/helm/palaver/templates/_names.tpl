{{- define "palaver.selector" -}}
app.kubernetes.io/name: palaver
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "palaver.metadata" -}}
namespace: {{ .Release.Namespace }}
labels:
  {{- include "palaver.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* The HTTP port uses TLS if the settings have a certificate for this port. */}}
{{- define "palaver.scheme" -}}
{{- $inGroup := `(?m)^\s*\[http\].*\n(?:[^\[\n].*\n|\n)*?\s*tls_certificate\s*=\s*["'][^"']` }}
{{- $dotted := `(?m)^\s*http\.tls_certificate\s*=\s*["'][^"']` }}
{{- ternary "HTTPS" "HTTP" (or (regexMatch $inGroup .Values.settings) (regexMatch $dotted .Values.settings)) }}
{{- end }}

{{/* The value of cluster.expected_machines. After `helm upgrade --reuse-values` from chart 0.6, expectedMachines is missing. */}}
{{- define "palaver.expectedMachines" -}}
{{- $pods := int (ternary .Values.autoscaling.minReplicas .Values.replicas .Values.autoscaling.enabled) }}
{{- if regexMatch `(?m)^(?:[^#\n]*[.{,])?[ \t]*["']?expected_machines["']?\s*=\s*[1-9]` .Values.settings }}
{{- fail "settings must not have cluster.expected_machines: set the value expectedMachines instead" }}
{{- else if has (kindOf .Values.expectedMachines) (list "string" "invalid") }}
{{- min 3 $pods }}
{{- else if and (gt (int .Values.expectedMachines) $pods) (not .Values.seeds) (not .Values.nats) }}
{{- fail (printf "expectedMachines must not exceed the number of pods (%d), or a new cluster would never be ready" $pods) }}
{{- else }}
{{- int .Values.expectedMachines }}
{{- end }}
{{- end }}

{{/* The media port has the same number for clients and for the node. */}}
{{- define "palaver.mediaPort" -}}
{{ .Values.media.nodePort | default 7883 | int }}
{{- end }}

{{/*
The port for STUN and TURN, or nothing if clients would have no address for it. `helm upgrade --reuse-values` passes no values that an
earlier chart lacked.
*/}}
{{- define "palaver.turnPort" -}}
{{- with .Values.turn }}
{{- if and .enabled (or .host $.Values.media.enabled) }}
{{- if and $.Values.media.nodePort (not .host) }}{{ add1 $.Values.media.nodePort }}{{ else }}3478{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{/*
A client-side patch, such as that of Helm 3, merges ports by their number alone, and so loses either UDP or TCP (Kubernetes issue
39188). The name of the container therefore changes with its media ports, which makes a patch replace the whole container.
*/}}
{{- define "palaver.container" -}}
palaver{{ if .Values.media.enabled }}-{{ .Values.media.nodePort | int | default "media" }}{{ end }}
{{- end }}

{{- define "palaver.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
