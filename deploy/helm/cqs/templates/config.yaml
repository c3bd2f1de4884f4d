{{- with .Values.config }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "cqs.name" $ | quote }}
  {{- with $.Values.commonLabels }}
  labels: {{ toJson . }}
  {{- end }}
data:
  cqs.toml: {{ toJson . }}
{{- end }}
