{{- if (.Values.audit).url }}
{{- $audit := .Values.audit }}
{{- /* A label of its own keeps the pod out of the servers' Service, budget, affinity and monitor. */}}
{{- $name := print (include "cqs.name" .) "-audit" }}
{{- $token := include "cqs.metricsToken" . | fromJson }}
{{- $annotations := deepCopy .Values.podAnnotations }}
{{- if not .Values.prometheus.podMonitor }}
{{- $_ := mergeOverwrite $annotations (dict "prometheus.io/port" "9325" "prometheus.io/scheme" "http") }}
{{- $_ := merge $annotations (dict "prometheus.io/scrape" "true") }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ include "cqs.labels" (list (dict "app" $name) .Values.commonLabels) }}
spec:
  clusterIP: None
  selector: {app: {{ $name }}}
  ports: [{name: metrics, port: 9325, targetPort: metrics}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- with $.Values.commonLabels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  # Do not raise: the state belongs to one process.
  replicas: 1
  serviceName: {{ $name }}
  # Otherwise an upgrade would not replace a pod that a wrong value keeps from starting.
  podManagementPolicy: Parallel
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ quote $audit.storage.size }}}}
        {{- with $audit.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
  selector: {matchLabels: {app: {{ $name }}}}
  template:
    metadata:
      labels: {{ include "cqs.labels" (list (dict "app" $name) .Values.podLabels .Values.commonLabels) }}
      annotations: {{ toJson $annotations }}
    spec:
      {{- include "cqs.podDefaults" . | nindent 6 }}
      containers:
        - name: audit
          {{- $tag := .Values.image.tag | default .Chart.AppVersion }}
          image: {{ $audit.image | default (printf "%s:%s-audit" .Values.image.repository $tag) | quote }}
          args:
            - audit
            - stream
            - {{ replace "$" "$$" $audit.url | quote }}
            - --output=/var/lib/cqs/audit
            - {{ print "--metrics-host=" (.Values.settings.host | default "0.0.0.0" | splitList "," | first) | quote }}
            - --metrics-port=9325
            - --clock-skew-ms={{ int $audit.clockSkewMs }}
            - --keep=6h
            {{- range $audit.args }}
            - {{ quote . }}
            {{- end }}
          {{- $variables := .Values.env }}
          {{- if $token }}
          {{- $variables = append $variables (dict "name" "CQS_METRICS_TOKEN_FILE" "value" (print "/etc/cqs/" $token.key)) }}
          {{- else if and (include "cqs.isOpen" .) (not (contains `"CQS_AUTH"` (toJson $variables))) }}
          {{- $variables = append $variables (dict "name" "CQS_AUTH" "value" "open") }}
          {{- end }}
          env: {{ toJson $variables }}
          {{- with $audit.secretName }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          ports: [{name: metrics, containerPort: 9325}]
          readinessProbe: {tcpSocket: {port: metrics}, periodSeconds: 10, timeoutSeconds: 5}
          resources: {{ toJson $audit.resources }}
          securityContext: {{ include "cqs.securityContext" . }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/cqs}
      {{- with $token }}
            - {name: token, mountPath: /etc/cqs, readOnly: true}
      volumes:
        - name: token
          secret:
            secretName: {{ quote .name }}
            defaultMode: 0440
            items: [{key: {{ quote .key }}, path: {{ quote .key }}}]
      {{- end }}
{{- if .Values.prometheus.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{ include "cqs.labels" (list .Values.prometheus.labels .Values.commonLabels) }}
spec:
  selector: {matchLabels: {app: {{ $name }}}}
  jobLabel: app
  podMetricsEndpoints:
    - port: metrics
      interval: 30s
      {{- with $token }}
      authorization: {credentials: {name: {{ quote .name }}, key: {{ quote .key }}}}
      {{- end }}
{{- end }}
{{- end }}
