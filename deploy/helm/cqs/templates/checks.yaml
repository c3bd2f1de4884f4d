{{- /* Renders nothing. Refuses values that would be ignored, reveal a secret, or contradict the manifests. */}}
{{- $settings := .Values.settings }}
{{- $given := concat (keys $settings) (keys .Values.secret.files) }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" (include "cqs.name" .)) }}
{{- fail "The release's name, or fullnameOverride, becomes a Service's: begin with a letter, and use at most 45 letters, digits and hyphens." }}
{{- end }}
{{- if regexMatch "[:@][^/]*$" .Values.image.repository }}
{{- fail "image.repository ends in a tag or a digest. Put that in image.tag, as TAG or TAG@DIGEST." }}
{{- end }}
{{- range list "master_key" "metrics_token" "postgres" "redis_password" "cassandra_password" "console_oidc_client_secret" }}
{{- if has . $given }}{{ fail (printf "%s is a secret. Put it in the Secret, and its key in secret.files.%s_file." . .) }}{{ end }}
{{- end }}
{{- if contains "@" (toString $settings.redis) }}
{{- fail "settings.redis has a password. Put the list in the Secret, and its key in secret.files.redis_file." }}
{{- end }}
{{- range list "port" "data_dir" "node_name" "node_url" "tls_cert" "tls_key" "config" }}
{{- if has . $given }}{{ fail (printf "The chart decides the setting %s; remove it." .) }}{{ end }}
{{- end }}
{{- range keys $settings }}
{{- if hasKey $.Values.secret.files . }}{{ fail (printf "%s is in both settings and secret.files; remove one." .) }}{{ end }}
{{- end }}
{{- $hasRedis := or $settings.redis (has "redis_file" $given) }}
{{- with .Values.cluster }}
{{- if eq $.Values.setup "cluster" }}
{{- if not (and $settings.cassandra $hasRedis) }}{{ fail "A cluster needs settings.cassandra and settings.redis." }}{{ end }}
{{- if ne .repair.enabled (not (empty .repair.hosts)) }}
{{- fail "Either list the Cassandra nodes in cluster.repair.hosts, or set cluster.repair.enabled to false." }}
{{- end }}
{{- else if or $settings.cassandra .keyspaceReplicas .repair.hosts (ne (int .nodes) 3) }}
{{- fail "settings.cassandra and the values below cluster need setup: cluster." }}
{{- end }}
{{- end }}
{{- if and (has "postgres_file" $given) (ne .Values.setup "pair") }}{{ fail "postgres_file needs setup: pair." }}{{ end }}
{{- if and (ne .Values.setup "embedded") (or .Values.storage.className (ne .Values.storage.size "10Gi")) }}
{{- fail "Only setup: embedded has a volume; remove storage." }}
{{- end }}
{{- if and .Values.tls.secretName (not .Values.tls.enabled) }}{{ fail "tls.secretName needs tls.enabled." }}{{ end }}
{{- with .Values.prometheus }}
{{- if and .alerts (not .podMonitor) }}{{ fail "prometheus.alerts needs prometheus.podMonitor, which names the job." }}{{ end }}
{{- if and .labels (not .podMonitor) }}{{ fail "prometheus.labels needs prometheus.podMonitor." }}{{ end }}
{{- if ne (and .podMonitor $.Values.tls.enabled) (not (empty .tlsConfig)) }}
{{- fail "Set prometheus.tlsConfig if, and only if, tls.enabled and prometheus.podMonitor are both true." }}
{{- end }}
{{- end }}
{{- with .Values.audit }}
{{- if .url }}
{{- if not (regexMatch "^s3://[^/@:]+(/.*)?$" .url) }}{{ fail "audit.url must have the form s3://BUCKET/PREFIX." }}{{ end }}
{{- range list "journal" "journal_url" "journal_node" "audit_url" }}
{{- if has . $given }}{{ fail (printf "With audit.url, the chart decides the setting %s; remove it." .) }}{{ end }}
{{- end }}
{{- if and (contains "@" $.Values.image.tag) (not .image) }}{{ fail "image.tag has a digest, so set audit.image too." }}{{ end }}
{{- else if or .secretName .image .args (.storage).className }}
{{- fail "The values below audit need audit.url." }}
{{- end }}
{{- end }}
{{- if eq (toString .Values.enabled) "false" }}
{{- fail "enabled: false needs a parent chart that names it as the condition of this dependency." }}
{{- end }}
{{- if and (.Values.pair).kind (ne .Values.setup "pair") }}{{ fail "pair.kind needs setup: pair." }}{{ end }}
{{- if and (.Values.embedded).podManagementPolicy (ne .Values.setup "embedded") }}
{{- fail "embedded.podManagementPolicy needs setup: embedded." }}
{{- end }}
{{- range list .Values.commonLabels .Values.podLabels (.Values.service).labels }}
{{- if hasKey (default dict .) "app" }}{{ fail "The chart selects its pods by the label app; remove it." }}{{ end }}
{{- end }}
{{- if and (.Values.service).loadBalancerSourceRanges (ne (toString (.Values.service).type) "LoadBalancer") }}
{{- fail "service.loadBalancerSourceRanges needs service.type: LoadBalancer." }}
{{- end }}
{{- /* The jobs do not read that file, and the probes and the volumes would not follow it. */}}
{{- with regexFind `(?m)^[ \t]*(cassandra[\w-]*|port|data[_-]dir|tls[_-](cert|key)|oidc[_-]issuers)[ \t]*=` .Values.config }}
{{- fail (printf "config has the line %q. Use it for queues and topics, and the chart's other values for settings." .) }}
{{- end }}
{{- if and (or .Values.prometheus.podMonitor (.Values.audit).url) (include "cqs.needsToken" .) (not (include "cqs.metricsToken" . | fromJson)) }}
{{- fail "prometheus.podMonitor and audit.url need a metrics token, which Argo CD and `helm template` can't generate and keep. Put one in the Secret, and its key in secret.files.metrics_token_file." }}
{{- end }}
{{- if and (hasKey $settings "mark_config_map") (eq .Values.setup "embedded") }}
{{- fail "settings.mark_config_map needs a pair or a cluster." }}
{{- end }}
