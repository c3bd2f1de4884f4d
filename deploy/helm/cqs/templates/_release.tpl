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
