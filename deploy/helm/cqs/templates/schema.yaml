{{- if .Values.cluster.keyspaceReplicas }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "cqs.name" . }}-schema
  {{- with $.Values.commonLabels }}
  labels: {{ toJson . }}
  {{- end }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  template:
    {{- if or .Values.podLabels .Values.commonLabels }}
    metadata:
      labels: {{ include "cqs.labels" (list .Values.podLabels .Values.commonLabels) }}
    {{- end }}
    spec:
      restartPolicy: Never
      {{- include "cqs.podDefaults" . | nindent 6 }}
      containers:
        - name: schema
          image: {{ include "cqs.image" . }}
          args:
            - schema
            - apply
            {{- range $datacenter, $copies := .Values.cluster.keyspaceReplicas }}
            - {{ printf "--replicas=%s=%d" $datacenter (int $copies) | quote }}
            {{- end }}
          env:
            {{- include "cqs.variables" . | trim | nindent 12 }}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 512Mi}
          securityContext: {{ include "cqs.securityContext" . }}
          volumeMounts:
            - {name: secrets, mountPath: /etc/cqs, readOnly: true}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: secrets, secret: {secretName: {{ include "cqs.secret" . }}, defaultMode: 0440}}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
