# A pair: two servers behind HAProxy (docs/guides/pair.md). PostgreSQL is not included. The image:
# deploy/compose/Dockerfile. Clients call the Service cqs.
#
#   openssl rand -base64 32 > master-key
#   echo 'postgresql://cqs:PASSWORD@db1,db2/cqs' > postgres
#   kubectl create secret generic cqs --from-file=master-key --from-file=postgres --from-file=users.toml
#   kubectl create configmap cqs-balancer --from-file=../pair/haproxy.cfg
#   kubectl apply -f pair.yaml
#
# A standby never answers /ready with 200. With that as the readiness probe, a rolling update would wait for ever, and
# the disruption budget could not protect the standby. So a pod is ready when it answers /health, which it does once it
# is active or able to take over, and HAProxy routes by /ready.
apiVersion: v1
kind: Service
metadata:
  name: cqs
  labels: {app: cqs-balancer}
spec:
  selector: {app: cqs-balancer}
  ports: [{name: sqs, port: 9324, targetPort: sqs}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: cqs-balancer
spec:
  replicas: 2
  selector: {matchLabels: {app: cqs-balancer}}
  template:
    metadata:
      labels: {app: cqs-balancer}
    spec:
      terminationGracePeriodSeconds: 40
      securityContext: {runAsNonRoot: true, runAsUser: 99, seccompProfile: {type: RuntimeDefault}}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: cqs-balancer}}}
      containers:
        - name: haproxy
          image: haproxy:3.0-alpine
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: LISTEN, value: ":9324"}
            # Whole names, since HAProxy uses no search domains.
            - {name: SERVER_A, value: "cqs-0.cqs-servers.$(NAMESPACE).svc.cluster.local:9324"}
            - {name: SERVER_B, value: "cqs-1.cqs-servers.$(NAMESPACE).svc.cluster.local:9324"}
          ports: [{name: sqs, containerPort: 9324}]
          # Keep serving until the Service has removed the pod.
          lifecycle: {preStop: {exec: {command: [sleep, "10"]}}}
          readinessProbe: {tcpSocket: {port: sqs}, periodSeconds: 5}
          resources:
            requests: {cpu: 250m, memory: 128Mi}
            limits: {memory: 1Gi}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: config, mountPath: /usr/local/etc/haproxy, readOnly: true}]
      volumes: [{name: config, configMap: {name: cqs-balancer}}]
  # With a surge, a cluster of two machines would have no place for the new pod.
  strategy: {rollingUpdate: {maxUnavailable: 1, maxSurge: 0}}
---
# Gives each server a name.
apiVersion: v1
kind: Service
metadata:
  name: cqs-servers
  labels: {app: cqs}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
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
kind: StatefulSet
metadata:
  name: cqs
spec:
  replicas: 2
  serviceName: cqs-servers
  podManagementPolicy: Parallel
  # An update ends the second pod only when HAProxy knows the first one's new address; DNS may keep the old for 30 s.
  minReadySeconds: 40
  selector: {matchLabels: {app: cqs}}
  template:
    metadata:
      labels: {app: cqs}
      # With CQS_TLS_CERT, see ../prometheus/README.md.
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9324", prometheus.io/path: /metrics}
    spec:
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 999, fsGroup: 999, seccompProfile: {type: RuntimeDefault}}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: cqs}}}
      containers:
        - name: cqs
          image: cqs
          args: [serve]
          env:
            - {name: CQS_HOST, value: 0.0.0.0}
            - {name: CQS_AUTH, value: signed}
            - {name: CQS_MASTER_KEY_FILE, value: /etc/cqs/master-key}
            - {name: CQS_USERS_FILE, value: /etc/cqs/users.toml}
            - {name: CQS_POSTGRES_FILE, value: /etc/cqs/postgres}
            - name: CQS_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          ports: [{name: sqs, containerPort: 9324}]
          # A busy server answers late, and must not be killed or taken out for that; the default is one second.
          startupProbe: {httpGet: {path: /health, port: sqs}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 60}
          livenessProbe: {httpGet: {path: /health, port: sqs}, periodSeconds: 10, timeoutSeconds: 5}
          readinessProbe: {httpGet: {path: /health, port: sqs}, periodSeconds: 5, timeoutSeconds: 5}
          resources:
            requests: {cpu: "1", memory: 512Mi}
            limits: {memory: 2Gi}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/cqs}
            - {name: secrets, mountPath: /etc/cqs, readOnly: true}
      volumes:
        - {name: data, emptyDir: {}}
        - {name: secrets, secret: {secretName: cqs, defaultMode: 0440}}
