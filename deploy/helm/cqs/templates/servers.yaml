{{- $kind := include "cqs.kind" . -}}
apiVersion: apps/v1
kind: {{ $kind }}
metadata:
  name: {{ include "cqs.name" . | quote }}
  {{- with $.Values.commonLabels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  {{- if eq .Values.setup "cluster" }}
  replicas: {{ int .Values.cluster.nodes }}
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  {{- else if eq $kind "Deployment" }}
  replicas: 2
  # A third pod would find no place on two machines. A pod that is not ready goes first, and the last ready one stays.
  strategy: {rollingUpdate: {maxUnavailable: 1, maxSurge: 0}}
  # Time for an updated pod to rehearse a takeover.
  minReadySeconds: 15
  {{- else if eq .Values.setup "pair" }}
  replicas: 2
  serviceName: {{ include "cqs.name" . }}-servers
  podManagementPolicy: Parallel
  # Time for an updated pod to rehearse a takeover. With Parallel, some versions of Kubernetes ignore it, and only the
  # other pod's preStop gives that time.
  minReadySeconds: 15
  {{- else }}
  # Do not raise: the data belongs to one process.
  replicas: 1
  serviceName: {{ include "cqs.name" . | quote }}
  {{- with (.Values.embedded).podManagementPolicy }}
  podManagementPolicy: {{ . }}
  {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ quote .Values.storage.size }}}}
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
  {{- end }}
  selector: {matchLabels: {app: {{ include "cqs.name" . | quote }}}}
  template:
    {{- include "cqs.server" . | nindent 4 }}
