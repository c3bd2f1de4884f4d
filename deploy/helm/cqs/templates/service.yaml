apiVersion: v1
kind: Service
metadata:
  name: {{ include "cqs.name" . | quote }}
  labels: {{ include "cqs.labels" (list (dict "app" (include "cqs.name" .)) (.Values.service).labels .Values.commonLabels) }}
  {{- with (.Values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- with (.Values.service).type }}
  type: {{ . }}
  {{- end }}
  {{- with (.Values.service).loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {app: {{ include "cqs.name" . | quote }}}
  ports: [{name: sqs, port: 9324, targetPort: sqs}]
{{- if eq .Values.setup "pair" }}
---
# Resolves to the address of each server.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "cqs.name" . }}-servers
  labels: {{ include "cqs.labels" (list (dict "app" (include "cqs.name" .)) .Values.commonLabels) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ include "cqs.name" . | quote }}}
  ports: [{name: sqs, port: 9324, targetPort: sqs}]
{{- end }}
