{{/* The names, labels and kinds of a release's objects. An upgrade with the same values must not change them. */}}

{{/* A parent often takes the release's name. Subcharts installed under that name can't have `enabled`: 0.5 refuses it. */}}
{{- define "cqs.name" }}
{{- $hasSuffix := and (contains "/charts/" .Template.BasePath) (hasKey .Values "enabled") }}
{{- .Values.fullnameOverride | default (ternary (print .Release.Name "-" .Chart.Name) .Release.Name $hasSuffix) }}
{{- end }}

{{/* Merges a list of sets of labels. The first wins. */}}
{{- define "cqs.labels" }}
{{- $all := dict }}
{{- range compact . }}{{ $all = merge $all . }}{{ end }}
{{- toJson $all }}
{{- end }}

{{/* Empty with `helm template` and Argo CD, where lookup finds nothing. Kubernetes answers even an empty list with a map. */}}
{{- define "cqs.canLookUp" }}{{ if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}true{{ end }}{{ end }}

{{/* A change of kind would stop both servers at once, so a pair is a Deployment only if it surely is no StatefulSet. */}}
{{- define "cqs.kind" }}
{{- if eq .Values.setup "embedded" }}StatefulSet
{{- else if eq .Values.setup "cluster" }}Deployment
{{- else if (.Values.pair).kind }}{{ .Values.pair.kind }}
{{- else if lookup "apps/v1" "StatefulSet" .Release.Namespace (include "cqs.name" .) }}StatefulSet
{{- else if include "cqs.canLookUp" . }}Deployment
{{- else }}StatefulSet
{{- end }}
{{- end }}

{{/* The name of the ConfigMap with the store's mark, and of what gives access to it. Empty if the chart makes none. */}}
{{- define "cqs.mark" }}
{{- if and (ne .Values.setup "embedded") (not (hasKey .Values.settings "mark_config_map")) }}
{{- include "cqs.name" . }}-store
{{- end }}
{{- end }}

{{/*
The Secret and the key with the metrics token, as JSON, which is empty if there is none. Without lookup, each rendering
would generate another token than the one that the pods have read.
*/}}
{{- define "cqs.metricsToken" }}
{{- $name := include "cqs.name" . }}
{{- if .Values.secret.files.metrics_token_file }}
{{- dict "name" (.Values.secret.name | default $name) "key" .Values.secret.files.metrics_token_file | toJson }}
{{- else if and (include "cqs.needsToken" .) (include "cqs.canLookUp" .) }}
{{- dict "name" (print $name "-metrics") "key" "token" "isGenerated" true | toJson }}
{{- else }}{}
{{- end }}
{{- end }}

{{- define "cqs.isOpen" }}
{{- if regexMatch `(?i)^\W*open\W*$` (.Values.settings.auth | default "open") }}true{{ end }}
{{- end }}

{{/* Not if the servers check no keys, or get a token in some other way. */}}
{{- define "cqs.needsToken" }}
{{- $isGiven := or .Values.settings.metrics_token_file (contains `"CQS_METRICS_TOKEN` (toJson .Values.env)) }}
{{- if not (or (include "cqs.isOpen" .) $isGiven) }}true{{ end }}
{{- end }}
