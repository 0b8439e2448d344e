# No value configures the KMS itself. Whoever runs the cluster can change values, so kms.toml is in the measured image.

image:
  # Required: the image that contains your kms.toml.
  repository: ""
  # Required: sha256:<hex>. A tag could be moved to another image.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Required: a class whose confidential machines run a guest agent.
runtimeClassName: ""

replicaCount: 3

# Name of the Service, and with "-peers" that of the one for core.join. Default: the name of the release.
fullnameOverride: ""

# rpc.port in kms.toml.
containerPort: 8000
# rpc.health_port in kms.toml, which is 8003 in the shipped one. 0 sends the probes to containerPort over HTTPS, which
# works with every image, but not behind the PROXY protocol.
healthPort: 0
# core.admin.port in kms.toml, or 0 for none. Only that file opens the port, and it has the hash of the token. No Service
# leads to this port, since a command is for one replica.
adminPort: 0

service:
  type: ClusterIP
  port: 8000
  annotations: {}
  # For NodePort and LoadBalancer: Local keeps the addresses of clients, which Cluster replaces by those of nodes.
  externalTrafficPolicy: ""

# Who may connect to the pods. Each list has entries of a NetworkPolicy's `from`, and an empty one admits nobody.
networkPolicy:
  enabled: false
  # To containerPort, beside the replicas themselves. The default is every pod of this namespace.
  clients: [{ podSelector: {} }]
  # To containerPort too: Prometheus. Required with podMonitor.
  monitors: []
  # To adminPort.
  administrators: []

# For the Prometheus operator.
podMonitor:
  enabled: false
  # Required: a ConfigMap in this namespace with the KMS's root-ca.crt.
  rootCaConfigMap: ""
  # Those by which your Prometheus selects its monitors.
  labels: {}

# How long a terminating pod keeps serving, while balancers stop sending to it.
preStopSeconds: 5

topologySpread:
  topologyKey: kubernetes.io/hostname
  whenUnsatisfiable: DoNotSchedule

# True leaves the user and the groups out of the pod, for a cluster that assigns its own, as OpenShift does.
clusterAssignsUser: false

resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 1Gi }

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
hostAliases: []
