{{- if ne .Values.setup "embedded" }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "cqs.name" . | quote }}
  {{- with $.Values.commonLabels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: {{ include "cqs.name" . | quote }}}}
{{- end }}
