# Default values for the Tollgate chart. values.schema.json defines the allowed values.

# Number of main nodes, which excludes the learners under `serving`. Each has a persistent volume and serves traffic.
# Up to `voters` of them vote in Raft.
replicas: 3
# Number of Raft voters: 1, 3 or 5. Three voters tolerate one failure, and five tolerate two.
voters: 3

image:
  repository: tollgate
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Override the resource names, which are derived from the release name by default.
nameOverride: ""
fullnameOverride: ""

# The namespaces whose resources affect everybody. If set, every other namespace is a tenant and affects only itself.
# If empty, a Budget, Consumer or PriceList in any namespace affects all namespaces.
platformNamespaces: []

crds:
  # Whether to install the CRDs of the group aigateway.envoyproxy.io: auto, always or never. `auto` skips each CRD that
  # exists and does not belong to this release. `helm template` and Argo CD cannot check that, so use `never` there if
  # Envoy AI Gateway is installed.
  aiGateway: auto

# Tollgate serves only GatewayClasses with this controller name.
controllerName: tollgate.dev/gateway
gatewayClass:
  # Create a GatewayClass. Requires the Gateway API CRDs, which this chart does not install.
  create: true
  # Defaults to the release's full name.
  name: ""

# The Service for client traffic, plaintext and TLS. A port with `targetPort` routes only to Gateways with a listener on that
# target port. Other ports route to Gateways with a listener on port 1975. If no Gateway has such a listener, they route to
# the Gateway that matches the request's host, or else to the oldest Gateway.
service:
  # Give each Gateway its own Service and address, with its listeners' ports. `type` and `annotations` then apply to those
  # Services. Set it in every Kubernetes cluster.
  perGateway: false
  # The ports of the nodes to which those Services forward: one for each port of each Gateway.
  gatewayPorts: {first: 20000, count: 256}
  type: ClusterIP
  annotations: {}
  ports:
  - name: http
    port: 80
  - name: https
    port: 443

admin:
  # An existing Secret in the release namespace. Its key `token` holds the token for the admin API and metrics.
  # If empty, the chart creates the Secret and the first node generates the token.
  existingSecret: ""
  # Whether the nodes follow changes to `existingSecret` without a restart. They always do with the Secret of a new
  # release. The pods then have no variable TOLLGATE_ADMIN_TOKEN.
  watchSecret: false
  # A Secret of type kubernetes.io/tls that turns on TLS for the admin port. It must also have the key `ca.crt`, and its
  # certificate must include the name `localhost`, which the CLI in a pod and the ServiceMonitor use.
  tlsSecret: ""

# Encrypts the keys on the volumes, so that a copy of a volume gives no provider key.
wrappingKey:
  # An existing Secret in the release namespace. Its key `key` holds at least 32 random characters. While you replace
  # them, its key `previous-key` holds the old ones. Without this Secret, the nodes cannot start.
  existingSecret: ""

# The Secret for the cluster's join token. The first pod of a new cluster writes the token. While the Secret holds a token, no pod
# creates a new cluster. Uninstalling keeps the Secret and the volumes: delete both or neither.
join:
  # An existing Secret in the release namespace. If empty, the chart creates one.
  existingSecret: ""
  # Whether pod 0 may create a new cluster. Set this to false in every Kubernetes cluster but the first.
  bootstrap: true
  # The HOST:PORT addresses of nodes in other Kubernetes clusters. Use names that stay valid when pods restart.
  peers: []
  # The HOST:PORT at which all other nodes reach a pod over TCP and UDP, such as "$(POD_NAME).eu.example.com:1976".
  # It can use $(POD_NAME) and the variables of extraEnv. Defaults to the pod's IP address and port 1976.
  advertise: ""

# The persistent volume for each node's data directory, which includes its identity, Raft log and journal.
storage:
  size: 10Gi
  # Defaults to the cluster's default StorageClass.
  className: ""
  # Volume retention policy when the StatefulSet is scaled down or deleted: Retain or Delete.
  whenScaled: Retain
  whenDeleted: Retain

# The name of this Kubernetes cluster. Set it if Tollgate spans several. It is appended to the node names, to make them unique.
clusterName: ""
# The region and zone of these nodes. Tollgate spreads voters across regions, and across the zones of each region.
region: ""
zone: ""

# Set to true if pods have IPv6 addresses.
ipv6: false

# How long a terminating pod waits to be removed from Service endpoints.
endpointGraceSeconds: 5
# How long the pod then waits for in-flight requests to finish.
drainSeconds: 60

# Extra arguments for `tollgate run`.
extraArgs: []
# Extra environment variables, in the format of a container's `env`.
extraEnv: []

resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 2Gi

# Limits how many main nodes can be evicted at the same time, to keep the quorum.
podDisruptionBudget:
  create: true
  maxUnavailable: 1

# Topology spread constraints. By default, pods are spread across Kubernetes nodes and zones where possible.
topologySpread:
- topologyKey: kubernetes.io/hostname
  maxSkew: 1
  whenUnsatisfiable: ScheduleAnyway
- topologyKey: topology.kubernetes.io/zone
  maxSkew: 1
  whenUnsatisfiable: ScheduleAnyway

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podAnnotations: {}
podLabels: {}

# Optional learner nodes for additional traffic. They serve from their own replica of the state, can be autoscaled, and never vote.
serving:
  enabled: false
  replicas: 2
  storage:
    size: 2Gi
  resources:
    requests:
      cpu: 500m
      memory: 512Mi
    limits:
      memory: 2Gi
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    # Target CPU utilization, as a percentage of the CPU request.
    targetCPUPercent: 70

serviceAccount:
  create: true
  # Defaults to the release's full name.
  name: ""
  annotations: {}

rbac:
  # Create a ClusterRole with `list` and `watch` on the supported kinds, and `patch` on their status.
  create: true
  # Allow `list` and `watch` on Secrets in all namespaces. If false, resources cannot refer to Secrets.
  secrets: true
  # Allow `list` and `watch` on Pods in all namespaces, for InferencePools. If false, a pool needs an endpoint picker
  # and cannot serve requests while the picker is unavailable.
  pods: true

networkPolicy:
  create: true
  # Sources allowed to connect as clients, in the format of a NetworkPolicy's `from`. An empty list allows all sources.
  clients: []
  # Sources allowed to reach metrics and the admin API. The admin token is still required. An empty list allows all sources.
  admin: []
  # The CIDR ranges from which nodes in other Kubernetes clusters connect.
  peerRanges: []

serviceMonitor:
  # Create a ServiceMonitor. Requires the Prometheus Operator CRDs.
  create: false
  interval: 30s
  labels: {}
