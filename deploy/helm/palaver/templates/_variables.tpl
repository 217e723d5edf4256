{{/* Environment variables of a node, which override its settings file. */}}
{{- define "palaver.variables" -}}
- {name: CREDENTIALS_DIRECTORY, value: /run/credentials}
- {name: PALAVER_GATEWAY__HOST, value: "::"}
- {name: PALAVER_GATEWAY__PORT, value: "7880"}
- {name: PALAVER_GATEWAY__URL, value: {{ printf "wss://%s/v1" (required "host is needed: the name that clients connect to" .Values.host) | quote }}}
{{- $trusted := .Values.trustedProxies }}
{{- if and (has "10.0.0.0/8" $trusted) (has "172.16.0.0/12" $trusted) (has "192.168.0.0/16" $trusted) }}
{{- if not (and .Values.networkPolicy.enabled .Values.networkPolicy.clients) }}
{{- fail "every pod could forge the addresses of clients: name your ingress controller in networkPolicy.clients, or set trustedProxies to its addresses, or to [] without a proxy" }}
{{- end }}
{{- end }}
- {name: PALAVER_GATEWAY__TRUSTED_PROXIES, value: {{ join "," .Values.trustedProxies | quote }}}
- {name: PALAVER_GATEWAY__DRAIN_SECONDS, value: {{ .Values.drainSeconds | quote }}}
- {name: PALAVER_HTTP__HOST, value: "::"}
- {name: PALAVER_HTTP__PORT, value: "7881"}
- {name: PALAVER_MEDIA__EMBEDDED, value: {{ .Values.media.enabled | quote }}}
{{- if .Values.media.enabled }}
- {name: PALAVER_MEDIA__PORT, value: {{ include "palaver.mediaPort" . | quote }}}
{{- with .Values.media.stunServer }}
- {name: PALAVER_MEDIA__STUN_SERVER, value: {{ quote . }}}
{{- end }}
- name: PALAVER_MEDIA__ADVERTISE
  {{- if .Values.media.advertise }}
  {{- if gt (int (ternary .Values.autoscaling.maxReplicas .Values.replicas .Values.autoscaling.enabled)) 1 }}
  {{- fail "media.advertise is one address, but each node needs its own: set media.stunServer instead, or run one replica" }}
  {{- end }}
  value: {{ .Values.media.advertise | quote }}
  {{- else }}
  valueFrom: {fieldRef: {fieldPath: status.hostIP}}
  {{- end }}
{{- end }}
{{- with include "palaver.turnPort" . }}
- {name: PALAVER_TURN__ENABLED, value: "true"}
- {name: PALAVER_TURN__PORT, value: {{ quote . }}}
{{- with $.Values.turn.host }}
- {name: PALAVER_TURN__ADVERTISE, value: {{ quote . }}}
{{- end }}
{{- end }}
- {name: PALAVER_CLUSTER__ENABLED, value: "true"}
- {name: PALAVER_CLUSTER__EXPECTED_MACHINES, value: {{ include "palaver.expectedMachines" . | quote }}}
- {name: PALAVER_CLUSTER__INVITATION, value: "file:/var/lib/palaver/invitation"}
{{- if not .Values.nats }}
- {name: PALAVER_CLUSTER__SEEDS, value: "{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc:7882{{ range .Values.seeds }},{{ . }}{{ end }}"}
{{- else if .Values.seeds }}
{{- fail "seeds are for gossip, which nats replaces: leave out one of them" }}
{{- end }}
- name: PALAVER_CLUSTER__HOST
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
{{- /*
Kubernetes copies the topology labels of a machine to its pods since version 1.35. A missing label yields an empty variable, which
would erase the value of the settings file.
*/}}
{{- range $key, $variable := dict "region" "PALAVER_NODE__REGION" "zone" "PALAVER_CLUSTER__ZONE" }}
{{- $inSettings := printf `(?m)^(?:[^#\n]*[.{,])?[ \t]*["']?%s["']?\s*=\s*["']+[^"'\s,}]` $key }}
{{- if index $.Values $key }}
- {name: {{ $variable }}, value: {{ index $.Values $key | quote }}}
{{- else if not (regexMatch $inSettings $.Values.settings) }}
- name: {{ $variable }}
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/{{ $key }}']"}}
{{- end }}
{{- end }}
{{- end }}
