# The manual explains these values in docs/guides/kubernetes.md.

# embedded: one server with a volume. pair: two servers on PostgreSQL. cluster: API nodes on Cassandra and Redis.
setup: embedded

# The name of the Service and the servers. Empty: that of the release, or RELEASE-cqs in a subchart that is given the
# value `enabled`. Under another name, one server would get another, empty volume, so Helm refuses such an upgrade of a
# release of this chart. Declare a subchart with `condition: cqs.enabled`, and set this value if you add `enabled` to one
# that is installed.
fullnameOverride: ""

image:
  # Required: where you have pushed the image, without its tag.
  repository: ""
  # Empty: the chart's appVersion.
  tag: ""
  pullSecrets: []

# Settings of CQS by their names, such as `log_level: debug`. A cluster needs `cassandra` and `redis`.
# Put `account` in quotes, or YAML drops its leading zeros. `auth: open` also needs `open_to_network: true`.
# With `oidc_issuers: [kubernetes]`, the servers accept the tokens of this Kubernetes cluster's service accounts.
settings:
  auth: signed
# The text of a TOML file for CQS, in which you can declare queues and topics.
config: ""

# A Secret that you create. It is mounted at /etc/cqs.
secret:
  # Empty: the name of the Service.
  name: ""
  # Settings that name a file, each with its key in the Secret; null removes one. A pair also reads the key `postgres`.
  # Without metrics_token_file, Helm generates a token in the Secret NAME-metrics; Argo CD and `helm template` can't.
  files:
    master_key_file: master-key
    users_file: users.toml

tls:
  enabled: false
  # A Secret with tls.crt and tls.key. Empty: cert.pem and key.pem in the Secret above.
  secretName: ""

# The volume of one server. Kubernetes does not let an upgrade change these; to grow it, edit its claim.
storage:
  size: 10Gi
  # Empty: the default class.
  className: ""

service:
  # ClusterIP, NodePort or LoadBalancer. Empty: ClusterIP.
  type: ""
  labels: {}
  annotations: {}
  loadBalancerSourceRanges: []

embedded:
  # Empty: OrderedReady, with a hook by which Helm replaces a pod that can't start. Parallel needs no hook, so choose it
  # with Argo CD or `helm template`. OrderedReady leaves the hook out. An upgrade can't change to or from Parallel.
  # To change it, first run `kubectl delete statefulset NAME --cascade=orphan`. Also set it if a post-renderer refuses
  # the hook, which has the StatefulSet's name.
  podManagementPolicy: ""

pair:
  # Deployment or StatefulSet. Empty: Helm keeps what is installed, and installs a Deployment. Argo CD and
  # `helm template` can't see what is installed, and render a StatefulSet. With them, choose Deployment for a new pair.
  kind: ""

cluster:
  nodes: 3
  # Copies in each data centre, such as {dc1: 3}. With it, Helm runs `cqs schema apply` before an install or upgrade.
  keyspaceReplicas: {}
  # Without incremental repairs, Cassandra never frees the space of deleted messages. Turn this off only if something
  # else runs them, or if the keyspace has one copy.
  repair:
    enabled: true
    # Every Cassandra node of every data centre. They must accept JMX from other pods (LOCAL_JMX=no), with a login.
    hosts: []
    user: cqs
    # A Secret whose key jmx-password holds "USER PASSWORD". Empty: the name of the Service, followed by -repair.
    secretName: ""
    schedule: "0 */2 * * *"
    # A round that hangs must not keep the next from starting. The time must suffice for a full repair of every node.
    deadlineSeconds: 21600
    image: cassandra:5.0

audit:
  # s3://BUCKET/PREFIX, for this release alone. The servers upload their journals there, and one more pod audits them.
  url: ""
  # A Secret whose keys become variables of the servers and the audit: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY,
  # AWS_REGION, and AWS_ENDPOINT_URL_S3 outside AWS. Empty: they rely on serviceAccountName or env.
  # The credentials must allow writing, listing and reading below the URL.
  secretName: ""
  # The image with Spark, with its tag. Empty: that of the servers, with -audit after its tag.
  image: ""
  # How far the clocks of the machines may differ.
  clockSkewMs: 100
  # More options of `cqs audit stream`, such as --memory=2g. Give the pod three times that memory.
  args: []
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 3Gi}
  # The volume with the audit's state and findings, and six hours of events (--keep), at about 600 bytes a message.
  # Kubernetes does not let an upgrade change these.
  storage:
    size: 10Gi
    className: ""

# These need the Prometheus Operator.
prometheus:
  podMonitor: false
  # Most alerts cover all servers that Prometheus scrapes, so turn this on in only one release.
  alerts: false
  # The labels by which your Prometheus selects monitors and rules.
  labels: {}
  # With TLS: the PodMonitor's tlsConfig, such as `ca` and `serverName`.
  tlsConfig: {}

# Must be longer than the setting stop_timeout plus 10 s.
terminationGracePeriodSeconds: 40
# Empty: one core and 512Mi, limited to 2Gi; a cluster's node gets half of that memory.
resources: {}
# Empty: the servers of a pair must be on different machines, and the nodes of a cluster prefer to be.
affinity: {}
nodeSelector: {}
# A dead machine's pod is replaced after five minutes. tolerationSeconds for node.kubernetes.io/unreachable shortens that.
tolerations: []
podAnnotations: {}
podLabels: {}
# Labels of all objects and pods.
commonLabels: {}
priorityClassName: ""
# Where the platform assigns the ids, as OpenShift does, set runAsUser and fsGroup to null. For a subchart, do that with
# --values, since Helm can ignore a null in the parent's values.yaml.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  fsGroup: 999
  seccompProfile: {type: RuntimeDefault}
# Of the chart's own containers.
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
# For the servers' pods, in the form of Kubernetes. The job that applies a cluster's schema gets the volumes too.
extraVolumes: []
extraVolumeMounts: []
extraContainers: []
extraInitContainers: []
# Empty: the servers of a pair or a cluster get one of their own, NAME-store. Either may change the ConfigMap NAME-store.
serviceAccountName: ""
# More variables, in the form of Kubernetes, such as {name: PGCONNECT_TIMEOUT, value: "5"}.
env: []
