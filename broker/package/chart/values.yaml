# See docs/operating/kubernetes.md. Resources are named after the release.

image:
  # The image in your registry; see docs/getting-started/install.md.
  repository: weir
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Brokers, with node ids from 0. Drain a broker before you lower this.
replicas: 3

# The nodes that bootstrap the cluster and vote on its metadata: 1, 3 or 5. They are the first brokers, or the separate controllers.
# Neither this nor controllers.enabled can change after the installation.
voters: 3

# Runs the voters as separate pods, with node ids from 1000, that hold no partitions.
controllers:
  enabled: false
  storage: {size: 5Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 512Mi}

# One volume per broker. An empty className selects the default class.
storage: {size: 50Gi, className: ""}

# The memory limit includes the page cache. With more memory, consumers can lag further before they read from disk.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}

# The size limit of /tmp, where exports and imports spool rows.
tmpSize: 1Gi

security:
  # TLS (also between nodes), SASL and ACLs. If false, any pod that reaches the brokers has full access.
  enabled: true
  # An existing Secret with the files of secrets.sh (default: the release's name). Without security it needs only cluster.secret.
  secretName: ""
  # An existing Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. It replaces broker.pem and ca.pem.
  tlsSecretName: ""
  # Tools in the pods use SCRAM-SHA-512, so it must be among these.
  mechanisms: [SCRAM-SHA-512]
  # An existing Secret with broker.keytab and optionally krb5.conf. It adds GSSAPI to the mechanisms of the client listeners.
  kerberosSecretName: ""

# Broker settings by their names in server.properties, such as `num.partitions: 6`.
config: {}

# Further container variables, volumes and mounts, in Kubernetes' format. Use them for settings that come from Secrets.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

placement:
  # Keeps pods on separate machines: required, preferred or none. A machine with two voters would take down the majority.
  antiAffinity: required
  # Spreads pods over the values of this node label.
  spreadKey: topology.kubernetes.io/zone
  # ScheduleAnyway, or DoNotSchedule to enforce the spread.
  whenUnsatisfiable: ScheduleAnyway
  # The pod label that becomes broker.rack. Kubernetes 1.35 and later copy topology.kubernetes.io/zone from the node to the pod.
  rackLabel: ""
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# An existing ServiceAccount for all pods, such as one with a cloud identity (default: the namespace's `default`).
serviceAccountName: ""
# Added to all pods, but not to selectors. Values are strings: quote "true" and numbers.
podLabels: {}
podAnnotations: {}

# A listener for clients outside Kubernetes, with one Service per broker.
external:
  enabled: false
  # LoadBalancer or NodePort.
  type: LoadBalancer
  # HOST:PORT for each broker, in the order of node ids. PORT becomes the Service's port or node port.
  addresses: []
  # Annotations of these Services; {host} is replaced by the broker's HOST.
  annotations: {}
  loadBalancerSourceRanges: []
  # Permits external access without security.enabled.
  allowPlaintext: false

rollout:
  # How long a pod waits until it is safe to stop. After that Kubernetes stops it anyway.
  waitSeconds: 300
  # Restarts the pods, one at a time, when the settings change.
  restartOnChange: true

# Lets a machine drain evict only one broker, and one controller, at a time.
podDisruptionBudget: true

# These need the Prometheus Operator, and Grafana's dashboard sidecar.
monitoring:
  serviceMonitor: false
  # An existing Secret with the username and password of a user who may describe the cluster. Required with security.enabled.
  credentialsSecretName: ""
  prometheusRule: false
  dashboard: false
  # Labels by which Prometheus selects these resources.
  labels: {}
