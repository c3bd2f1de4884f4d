{{- if .Values.prometheus.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ quote .Release.Name }}
  labels: {{ toJson .Values.prometheus.labels }}
spec:
  selector: {matchLabels: {app: {{ quote .Release.Name }}}}
  # The job is named after the release.
  jobLabel: app
  podMetricsEndpoints:
    - port: sqs
      interval: 15s
      scheme: {{ include "cqs.scheme" . }}
      {{- with .Values.prometheus.tlsConfig }}
      tlsConfig: {{ toJson . }}
      {{- end }}
      {{- with .Values.secret.files.metrics_token_file }}
      authorization: {credentials: {name: {{ include "cqs.secret" $ }}, key: {{ quote . }}}}
      {{- end }}
{{- end }}
{{- if .Values.prometheus.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote .Release.Name }}
  labels: {{ toJson .Values.prometheus.labels }}
spec:
  {{- .Files.Get "alerts.yml" | replace `job="cqs` (print `job="` .Release.Name) | nindent 2 }}
{{- end }}
