apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  {{- include "palaver.metadata" . | nindent 2 }}
spec:
  {{- if not .Values.autoscaling.enabled }}
  replicas: {{ .Values.replicas }}
  {{- else }}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  # Keeps the current number of nodes. Without a number, Kubernetes would reduce them to 1 when autoscaling is enabled.
  replicas: {{ .spec.replicas }}
  {{- end }}
  {{- end }}
  serviceName: {{ .Release.Name }}-nodes
  # No pod of a new cluster is ready until the expected number of pods have met.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "palaver.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "palaver.selector" . | nindent 8 }}
      annotations:
        palaver/settings: {{ .Values.settings | sha256sum }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "7881"
        prometheus.io/param_workers: all
        prometheus.io/scheme: {{ include "palaver.scheme" . | lower }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 20 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      {{- if and .Values.media.enabled .Values.media.nodePort }}
      # Allows one node per machine, because a machine's node port leads to a single node.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "palaver.selector" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "palaver.selector" $ | nindent 14 }}
        {{- end }}
      initContainers:
        # Admits the node and any number of workers, with a new invitation at each start. Only this container can read the authority.
        # The invitation does not expire, because a pod may run for years, and a restart of its node does not repeat this container.
        - name: admission
          {{- include "palaver.image" . | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              install -m 600 /authority/* /scratch
              keys=$(palaver cluster id --workers auto)
              palaver cluster invite --authority /scratch --name "$HOSTNAME" --key "$keys" --ttl 36500d > "$PALAVER_STATE_DIR/invitation"
          volumeMounts:
            - {name: state, mountPath: /var/lib/palaver}
            - {name: authority, mountPath: /authority, readOnly: true}
            - {name: scratch, mountPath: /scratch}
      containers:
        - name: {{ include "palaver.container" . }}
          {{- include "palaver.image" . | nindent 10 }}
          args: [serve, --config, /etc/palaver/palaver.toml]
          env:
            {{- $variables := include "palaver.variables" . }}
            {{- $variables | nindent 12 }}
            {{- range .Values.env }}
            {{- if regexMatch (printf `name: %s[,\n]` (regexQuoteMeta .name)) $variables }}
            {{- fail (printf "env must not have %s, which the chart sets from its other values" .name) }}
            {{- end }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: clients, containerPort: 7880}
            - {name: http, containerPort: 7881}
            - {name: gossip, containerPort: 7882, protocol: UDP}
            - {name: links, containerPort: 7882}
            {{- if .Values.media.enabled }}
            {{- $hostPort := ternary "" ", hostPort: 7883" (ne (int .Values.media.nodePort) 0) }}
            - {name: media, containerPort: {{ include "palaver.mediaPort" . }}{{ $hostPort }}, protocol: UDP}
            - {name: media-tcp, containerPort: {{ include "palaver.mediaPort" . }}{{ $hostPort }}}
            {{- end }}
            {{- with include "palaver.turnPort" . }}
            - {name: turn, containerPort: {{ . }}{{ if not (or $.Values.turn.host $.Values.media.nodePort) }}, hostPort: {{ . }}{{ end }}, protocol: UDP}
            {{- end }}
          startupProbe: {httpGet: {path: /livez, port: http, scheme: {{ include "palaver.scheme" . }}}, periodSeconds: 1, failureThreshold: 60}
          livenessProbe: {httpGet: {path: /livez, port: http, scheme: {{ include "palaver.scheme" . }}}, timeoutSeconds: 5}
          # A frozen node still accepts TCP connections, so it must leave the service before LiveKit's SDKs give up, after 5 s.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ include "palaver.scheme" . }}}
            periodSeconds: 1
            timeoutSeconds: 1
            failureThreshold: 2
          # Gives proxies time to send new clients to other nodes before this node drains and rejects them.
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/palaver}
            - {name: settings, mountPath: /etc/palaver, readOnly: true}
            - {name: credentials, mountPath: /run/credentials, readOnly: true}
            {{- range .Values.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: settings, configMap: {name: {{ .Release.Name }}}}
        - {name: credentials, secret: {secretName: {{ .Values.secret }}, defaultMode: 0440}}
        - {name: authority, secret: {secretName: {{ .Values.authority }}, defaultMode: 0440}}
        - {name: scratch, emptyDir: {medium: Memory}}
        {{- range .Values.volumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
