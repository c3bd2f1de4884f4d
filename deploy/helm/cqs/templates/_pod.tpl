{{/* What the pods of the servers and of the schema's job have in common. */}}

{{- define "cqs.image" -}}
{{- $repository := required "Set image.repository to where you have pushed the image of CQS." .Values.image.repository -}}
{{- printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) | quote -}}
{{- end }}

{{- define "cqs.scheme" }}{{ ternary "https" "http" .Values.tls.enabled }}{{ end }}

{{- define "cqs.secret" }}{{ .Values.secret.name | default (include "cqs.name" .) | quote }}{{ end }}

{{/* `helm upgrade --reuse-values` brings no defaults for values that an older chart lacked, so these repeat them. */}}
{{- define "cqs.securityContext" }}
{{- $usual := dict "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
{{- mergeOverwrite $usual (.Values.securityContext | default dict) | toJson }}
{{- end }}

{{- define "cqs.podSecurityContext" }}
{{- $usual := dict "runAsNonRoot" true "runAsUser" 999 "fsGroup" 999 "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- .Values.podSecurityContext | default $usual | toJson }}
{{- end }}

{{- define "cqs.podDefaults" -}}
automountServiceAccountToken: false
securityContext: {{ include "cqs.podSecurityContext" . }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "cqs.variables" -}}
{{- $all := dict "host" "0.0.0.0" }}
{{- if eq .Values.setup "pair" }}{{ $_ := set $all "postgres_file" "/etc/cqs/postgres" }}{{ end }}
{{- with (.Values.audit).url }}
{{- /* The usual journal_max would fill the volume of one server, or get a pod evicted. */}}
{{- $_ := merge $all (dict "journal" "full" "journal_url" . "journal_max" "1GB") }}
{{- $_ := set $all "audit_url" (printf "http://%s-audit:9325" (include "cqs.name" $)) }}
{{- end }}
{{- range $name, $key := .Values.secret.files }}{{ $_ := set $all $name (print "/etc/cqs/" $key) }}{{ end }}
{{- range $name, $value := .Values.settings }}{{ $_ := set $all $name $value }}{{ end }}
{{- range $name, $value := $all }}
{{- /* Helm would print a large number as 1e+06, and Kubernetes would expand $(NAME). */}}
{{- if kindIs "slice" $value }}
{{- $items := list }}
{{- range $value }}{{ $items = append $items (ternary . (toJson .) (kindIs "string" .)) }}{{ end }}
{{- $value = join "," $items }}
{{- end }}
{{- if not (kindIs "string" $value) }}{{ $value = toJson $value }}{{ end }}
- {name: CQS_{{ upper $name }}, value: {{ replace "$" "$$" $value | quote }}}
{{- end }}
{{- range .Values.env }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The template of a server's pod. */}}
{{- define "cqs.server" -}}
{{- $isPair := eq .Values.setup "pair" }}
{{- $isCluster := eq .Values.setup "cluster" }}
{{- $scheme := include "cqs.scheme" . }}
{{- $probe := print "port: sqs" (ternary ", scheme: HTTPS" "" .Values.tls.enabled) }}
{{- $mark := include "cqs.mark" . }}
{{- $trustsCluster := regexMatch `(^|,)[\s"']*kubernetes([\s"',]|$)` (join "," .Values.settings.oidc_issuers) }}
{{- $usesApi := or $mark .Values.settings.mark_config_map $trustsCluster }}
{{- $token := include "cqs.metricsToken" . | fromJson }}
{{- $annotations := deepCopy .Values.podAnnotations }}
{{- if not .Values.prometheus.podMonitor }}
{{- $_ := merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9324" "prometheus.io/scheme" $scheme) }}
{{- end }}
{{- with .Values.config }}{{ $_ := set $annotations "checksum/config" (sha256sum .) }}{{ end -}}
metadata:
  labels: {{ include "cqs.labels" (list (dict "app" (include "cqs.name" .)) .Values.podLabels .Values.commonLabels) }}
  {{- with $annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  # Longer than any preStop and the default stop_timeout, in which requests in progress are finished.
  terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | int }}
  {{- include "cqs.podDefaults" . | nindent 2 }}
  {{- if and $mark (not .Values.serviceAccountName) }}
  serviceAccountName: {{ $mark }}
  {{- end }}
  {{- $apart := printf "{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: %q}}}" (include "cqs.name" .) }}
  {{- if .Values.affinity }}
  affinity: {{ toJson .Values.affinity }}
  {{- else if $isPair }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - {{ $apart }}
  {{- else if $isCluster }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm: {{ $apart }}
  {{- end }}
  {{- with .Values.extraInitContainers }}
  initContainers: {{ toJson . }}
  {{- end }}
  containers:
    - name: cqs
      image: {{ include "cqs.image" . }}
      args: [serve]
      env:
        {{- include "cqs.variables" . | trim | nindent 8 }}
        {{- with $mark }}
        - {name: CQS_MARK_CONFIG_MAP, value: {{ . }}}
        {{- end }}
        {{- if $token.isGenerated }}
        - {name: CQS_METRICS_TOKEN_FILE, value: /etc/cqs-metrics/{{ $token.key }}}
        {{- end }}
        {{- if .Values.config }}
        - {name: CQS_CONFIG, value: /etc/cqs-config/cqs.toml}
        {{- end }}
        {{- if .Values.tls.secretName }}
        - {name: CQS_TLS_CERT, value: /etc/cqs-tls/tls.crt}
        - {name: CQS_TLS_KEY, value: /etc/cqs-tls/tls.key}
        {{- else if .Values.tls.enabled }}
        - {name: CQS_TLS_CERT, value: /etc/cqs/cert.pem}
        - {name: CQS_TLS_KEY, value: /etc/cqs/key.pem}
        {{- end }}
        {{- if or $isPair $isCluster }}
        - name: CQS_NODE_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        {{- end }}
        {{- if $isPair }}
        - name: POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        # Where the other server passes calls on to; the certificate need not name it. IPv6 needs brackets.
        {{- $isIpv6 := contains ":" (.Values.settings.host | default "") }}
        - {name: CQS_NODE_URL, value: "{{ $scheme }}://{{ ternary "[$(POD_IP)]" "$(POD_IP)" $isIpv6 }}:9324"}
        {{- end }}
      {{- with (.Values.audit).secretName }}
      envFrom: [{secretRef: {name: {{ quote . }}}}]
      {{- end }}
      ports: [{name: sqs, containerPort: 9324}]
      {{- if or $isPair $isCluster }}
      # Keep serving until the Service has removed the pod; then SIGTERM.
      lifecycle: {preStop: {exec: {command: [sleep, "10"]}}}
      {{- end }}
      # A busy server answers late, and must not be killed or taken out for that; the default is one second.
      startupProbe: {httpGet: {path: /health, {{ $probe }}}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 60}
      {{- if $isPair }}
      # A Service cuts no connection, so calls to a server that hangs wait until this has it killed.
      livenessProbe: {httpGet: {path: /health, {{ $probe }}}, periodSeconds: 5, timeoutSeconds: 5}
      # Not /ready, which a standby never is: an update would wait for ever.
      readinessProbe: {httpGet: {path: /accepting, {{ $probe }}}, periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 2}
      {{- else }}
      livenessProbe: {httpGet: {path: /health, {{ $probe }}}, periodSeconds: 10, timeoutSeconds: 5}
      readinessProbe: {httpGet: {path: /ready, {{ $probe }}}, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 1}
      {{- end }}
      {{- if .Values.resources }}
      resources: {{ toJson .Values.resources }}
      {{- else }}
      resources:
        requests: {cpu: "1", memory: {{ ternary "256Mi" "512Mi" $isCluster }}}
        limits: {memory: {{ ternary "1Gi" "2Gi" $isCluster }}}
      {{- end }}
      securityContext: {{ include "cqs.securityContext" . }}
      # No subPath: Kubernetes would not renew the files of a Secret.
      volumeMounts:
        - {name: data, mountPath: /var/lib/cqs}
        - {name: secrets, mountPath: /etc/cqs, readOnly: true}
        {{- if $usesApi }}
        - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
        {{- end }}
        {{- if $token.isGenerated }}
        - {name: metrics-token, mountPath: /etc/cqs-metrics, readOnly: true}
        {{- end }}
        {{- if .Values.tls.secretName }}
        - {name: tls, mountPath: /etc/cqs-tls, readOnly: true}
        {{- end }}
        {{- if .Values.config }}
        - {name: config, mountPath: /etc/cqs-config, readOnly: true}
        {{- end }}
        {{- range .Values.extraVolumeMounts }}
        - {{ toJson . }}
        {{- end }}
    {{- range .Values.extraContainers }}
    - {{ toJson . }}
    {{- end }}
  volumes:
    {{- range .Values.extraVolumes }}
    - {{ toJson . }}
    {{- end }}
    {{- if or $isPair $isCluster }}
    - {name: data, emptyDir: {}}
    {{- end }}
    - {name: secrets, secret: {secretName: {{ include "cqs.secret" . }}, defaultMode: 0440}}
    {{- if $usesApi }}
    # Not by automountServiceAccountToken, which would give the token to every sidecar.
    - name: kubernetes
      projected:
        sources:
          - serviceAccountToken: {path: token}
          - configMap: {name: kube-root-ca.crt}
          - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
    {{- end }}
    {{- if $token.isGenerated }}
    - {name: metrics-token, secret: {secretName: {{ $token.name }}, defaultMode: 0440}}
    {{- end }}
    {{- with .Values.tls.secretName }}
    - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
    {{- end }}
    {{- if .Values.config }}
    - {name: config, configMap: {name: {{ include "cqs.name" . | quote }}}}
    {{- end }}
{{- end }}
