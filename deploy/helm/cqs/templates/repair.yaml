{{- $repair := .Values.cluster.repair }}
{{- if $repair.hosts }}
# Repairs the keyspace, one Cassandra node after another.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "cqs.name" . }}-repair
  {{- with $.Values.commonLabels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  schedule: {{ quote $repair.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A round that hangs must not keep the next from starting.
      activeDeadlineSeconds: {{ int $repair.deadlineSeconds }}
      backoffLimit: 3
      template:
        {{- if or .Values.podLabels .Values.commonLabels }}
        metadata:
          labels: {{ include "cqs.labels" (list .Values.podLabels .Values.commonLabels) }}
        {{- end }}
        spec:
          restartPolicy: Never
          {{- include "cqs.podDefaults" . | nindent 10 }}
          containers:
            - name: repair
              image: {{ quote $repair.image }}
              command:
                - sh
                - -c
                - |
                  repair() (
                    {{- .Files.Get "repair.sh" | trimPrefix "#!/bin/sh" | replace "\n\n" "\n" | trim | nindent 20 }}
                  )
                  failed=0
                  for host in ${HOSTS:?}; do
                    repair "${KEYSPACE:?}" nodetool --host "$host" \
                      --username {{ $repair.user }} --password-file /etc/cqs-repair/jmx-password || failed=1
                  done
                  exit $failed
              env:
                # Every node of every data centre.
                - {name: HOSTS, value: {{ join " " $repair.hosts | quote }}}
                - {name: KEYSPACE, value: {{ .Values.settings.cassandra_keyspace | default "cqs" | quote }}}
              resources:
                requests: {cpu: 100m, memory: 256Mi}
                limits: {memory: 512Mi}
              securityContext: {{ include "cqs.securityContext" . }}
              volumeMounts: [{name: secrets, mountPath: /etc/cqs-repair, readOnly: true}]
          volumes:
            - name: secrets
              secret: {secretName: {{ $repair.secretName | default (print (include "cqs.name" .) "-repair") | quote }}, defaultMode: 0440}
{{- end }}
