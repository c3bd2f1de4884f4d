apiVersion: apps/v1
kind: {{ ternary "Deployment" "StatefulSet" (eq .Values.setup "cluster") }}
metadata:
  name: {{ quote .Release.Name }}
spec:
  {{- if eq .Values.setup "cluster" }}
  replicas: {{ int .Values.cluster.nodes }}
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  {{- else if eq .Values.setup "pair" }}
  replicas: 2
  serviceName: {{ .Release.Name }}-servers
  podManagementPolicy: Parallel
  # Time for an updated pod to rehearse a takeover. With Parallel, some versions of Kubernetes ignore it, and only the
  # other pod's preStop gives that time.
  minReadySeconds: 15
  {{- else }}
  # Do not raise: the data belongs to one process.
  replicas: 1
  serviceName: {{ quote .Release.Name }}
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
  selector: {matchLabels: {app: {{ quote .Release.Name }}}}
  template:
    {{- include "cqs.server" . | nindent 4 }}
