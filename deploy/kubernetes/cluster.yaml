# API nodes of a cluster: they are stateless, any of them serves any queue, and you can run as many as you like. Redis
# and Cassandra are not included; their names below are placeholders. The image: deploy/compose/Dockerfile. Run
# cqs-schema once, and again when CHANGELOG.md says so.
#
#   openssl rand -base64 32 > master-key
#   kubectl create secret generic cqs --from-file=master-key --from-file=users.toml     (users: docs/guides/security.md)
#   kubectl run cqs-schema --rm --attach --restart=Never --image=cqs -- schema apply --cassandra cassandra --replicas dc1=3
#   kubectl apply -f cluster.yaml
apiVersion: v1
kind: Service
metadata:
  name: cqs
  labels: {app: cqs}
spec:
  selector: {app: cqs}
  ports: [{name: sqs, port: 9324, targetPort: sqs}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cqs
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: cqs}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: cqs
spec:
  replicas: 3
  selector: {matchLabels: {app: cqs}}
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  template:
    metadata:
      labels: {app: cqs}
      # With CQS_TLS_CERT, see ../prometheus/README.md.
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9324", prometheus.io/path: /metrics}
    spec:
      terminationGracePeriodSeconds: 40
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
            # The same list, written the same way, on every node.
            - {name: CQS_REDIS, value: "redis://redis-0.redis:6379,redis://redis-1.redis:6379"}
            - {name: CQS_CASSANDRA, value: cassandra}
            - {name: CQS_CASSANDRA_DATACENTER, value: dc1}
            - name: CQS_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          ports: [{name: sqs, containerPort: 9324}]
          # Keep serving until the Service has removed the pod; then SIGTERM.
          lifecycle: {preStop: {exec: {command: [sleep, "10"]}}}
          # A busy node answers late, and must not be killed or taken out for that; the default is one second.
          startupProbe: {httpGet: {path: /health, port: sqs}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 60}
          livenessProbe: {httpGet: {path: /health, port: sqs}, periodSeconds: 10, timeoutSeconds: 5}
          readinessProbe: {httpGet: {path: /ready, port: sqs}, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 1}
          resources:
            requests: {cpu: "1", memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/cqs}
            - {name: secrets, mountPath: /etc/cqs, readOnly: true}
      volumes:
        - {name: data, emptyDir: {}}
        - {name: secrets, secret: {secretName: cqs, defaultMode: 0440}}
