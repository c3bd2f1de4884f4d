# One CQS server with its data on a volume; needs no other service. The image: deploy/compose/Dockerfile.
#
#   openssl rand -base64 32 > master-key
#   kubectl create secret generic cqs --from-file=master-key --from-file=users.toml     (users: docs/guides/security.md)
#   kubectl apply -f embedded.yaml
#
# Keep master-key, and back up regularly (docs/guides/one-server.md). The volume then needs room for three copies:
#
#   kubectl exec cqs-0 -- cqs backup /var/lib/cqs/backup.db && kubectl cp cqs-0:/var/lib/cqs/backup.db $(date +%F).db
apiVersion: v1
kind: Service
metadata:
  name: cqs
  labels: {app: cqs}
spec:
  selector: {app: cqs}
  ports: [{name: sqs, port: 9324, targetPort: sqs}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cqs
spec:
  # Do not raise: the data belongs to one process, and a second one refuses to start on it.
  replicas: 1
  serviceName: cqs
  selector: {matchLabels: {app: cqs}}
  template:
    metadata:
      labels: {app: cqs}
    spec:
      # Longer than stop_timeout (10 s), in which requests in progress are finished.
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 999, fsGroup: 999, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: cqs
          image: cqs
          args: [serve]
          env:
            - {name: CQS_HOST, value: 0.0.0.0}
            - {name: CQS_AUTH, value: signed}
            - {name: CQS_MASTER_KEY_FILE, value: /etc/cqs/master-key}
            - {name: CQS_USERS_FILE, value: /etc/cqs/users.toml}
          ports: [{name: sqs, containerPort: 9324}]
          # A busy node answers late, and must not be killed or taken out for that; the default is one second.
          startupProbe: {httpGet: {path: /health, port: sqs}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 60}
          livenessProbe: {httpGet: {path: /health, port: sqs}, periodSeconds: 10, timeoutSeconds: 5}
          readinessProbe: {httpGet: {path: /ready, port: sqs}, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 1}
          resources:
            requests: {cpu: "1", memory: 512Mi}
            limits: {memory: 2Gi}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/cqs}
            - {name: secrets, mountPath: /etc/cqs, readOnly: true}
      volumes: [{name: secrets, secret: {secretName: cqs, defaultMode: 0440}}]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
