# Host name that clients connect to, as wss://HOST/v1. Required.
host: ""

# Container image, built with `podman build -f deploy/Containerfile`.
image:
  # Name of the image with its registry, without a tag.
  repository: palaver
  # Tag of the image. The default is the version of the chart.
  tag: ""
  # When to pull the image: Always, IfNotPresent or Never.
  pullPolicy: IfNotPresent
  # Names of secrets with the credentials of the registry.
  pullSecrets: []

# Number of nodes without autoscaling. With three nodes, one can fail while another is being replaced.
replicas: 3

# Number of pods that must meet before a new cluster serves clients, and that keep their votes while they are stopped
# (cluster.expected_machines). auto is replicas or autoscaling.minReplicas, but at most 3, so that scaling above three restarts no
# pod. With seeds or nats, pods of other releases count, too. 0 lets a pod found a cluster alone.
expectedMachines: auto

# Region of the nodes. Rooms and calls stay in the region of their clients. The default is node.region in settings, or else
# the label topology.kubernetes.io/region of each node's machine, which Kubernetes passes on to pods since version 1.35.
region: ""

# Zone of all nodes, for a release that nodeSelector confines to one zone. A room and its replica are in different zones. The default
# is cluster.zone in settings, or else the label topology.kubernetes.io/zone of each node's machine, also since version 1.35.
zone: ""

# Addresses (HOST:7882) of nodes of other releases that form one cluster with this one, such as those of other regions. All releases
# need the same authority and auth keys, and their pods must reach each other's addresses: see networkPolicy.nodes.
seeds: []

# Whether the nodes meet over NATS instead of gossip. Name the servers as cluster.nats, in the secret or in settings.
nats: false

# Name of a secret with settings such as auth.keys.prod and http.admin_token. Clients can only join if there is at least one auth key.
secret: palaver

# Name of the secret with the authority that admits nodes to the cluster: the files that `palaver cluster init` creates.
authority: palaver-authority

# Additional settings in the format of palaver.toml. Settings that this chart makes itself take precedence.
settings: ""

# Additional environment variables of the nodes, as in a container, such as [{name: HTTPS_PROXY, value: "http://proxy:3128"}].
env: []

# Additional volumes, as in a pod, such as [{name: recordings, persistentVolumeClaim: {claimName: recordings}}].
volumes: []

# Mounts of the additional volumes in the nodes, such as [{name: recordings, mountPath: /recordings}].
volumeMounts: []

# Time over which a stopping node moves its clients to other nodes, in seconds. A longer time spreads the load of the reconnects.
drainSeconds: 30

# Ingress, through which clients outside of the Kubernetes cluster connect.
ingress:
  # Whether the chart creates an ingress. Without one, route clients to the service yourself.
  enabled: true
  # Ingress class. The default is that of the Kubernetes cluster.
  className: ""
  # Annotations for the ingress controller or cert-manager.
  annotations: {}
  # Name of the secret with the certificate for the host. The default is the certificate of the ingress controller.
  tlsSecret: ""

# Service that accepts clients.
service:
  # ClusterIP, NodePort or LoadBalancer. The last two are for clients that connect without a proxy, which requires an empty
  # trustedProxies. A load balancer listens on port 443. Either the load balancer handles TLS, or the nodes do, with
  # gateway.tls_certificate and gateway.tls_key. With NodePort, clients may appear to have the addresses of machines, and then share
  # the limits per address.
  type: ClusterIP
  # Annotations for the load balancer of a cloud provider.
  annotations: {}

# Networks whose X-Forwarded-For header is trusted. The default is all private networks, which include every pod, so it requires
# networkPolicy.clients. If your network plugin does not enforce policies, list only the addresses of your proxies.
trustedProxies: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, "fc00::/7"]

# Volumes in which nodes store their identity, bans and undelivered webhooks.
storage:
  # Size of each node's volume.
  size: 1Gi
  # Storage class. The default is that of the Kubernetes cluster.
  className: ""

# Audio and video, which clients send directly to the nodes, not through the ingress.
media:
  # Whether nodes forward media. Otherwise calls are peer-to-peer. Each node uses port 7883 of its machine, so a machine can only run
  # one node. A firewall must allow UDP and TCP on this port, and UDP also between the machines, because nodes relay tracks to each other.
  enabled: false
  # Node port from 30000 to 32767 that replaces port 7883, or 0 for none. Namespaces that enforce the Pod Security level baseline or
  # restricted need a node port, because these levels forbid ports of the machine.
  nodePort: 0
  # STUN server outside your network, such as stun:stun.example.org:3478, from which each node learns the public address of its
  # machine. Needed for clients on the internet if machines have private addresses, as in the large clouds.
  stunServer: ""
  # IP address at which clients reach the media port, only for a single replica. The default is the machine's address according to
  # Kubernetes. Nodes announce this address after the one from stunServer.
  advertise: ""

# Built-in STUN and TURN server, which peer-to-peer calls between two networks need. It uses UDP only, and needs either media.enabled or
# turn.host.
turn:
  # Whether nodes run the server. With media.enabled, each node uses UDP port 3478 of its machine, or the node port after media.nodePort.
  enabled: true
  # Host name or IP address of a UDP load balancer at port 3478, which the chart then creates instead of ports of the machines.
  host: ""
  # Annotations for that load balancer.
  annotations: {}

# Autoscaling by the number of sessions. Requires an adapter for Prometheus that provides the metric palaver_signaling_sessions.
autoscaling:
  # Whether autoscaling replaces the fixed number of nodes (replicas).
  enabled: false
  # Minimum number of nodes.
  minReplicas: 3
  # Maximum number of nodes.
  maxReplicas: 20
  # Target for the average number of sessions per node.
  sessions: 5000

# Maximum number or percentage of nodes that may be evicted from their machines at the same time.
maxUnavailable: 1

# Network policy for the ports of the nodes. Not every network plugin of Kubernetes enforces such policies.
networkPolicy:
  # Whether the chart creates the policy. Without one, every pod can connect to every port.
  enabled: true
  # Clients and proxies that may connect, as peers of a NetworkPolicy. Empty allows all, and requires other trustedProxies. For an
  # ingress controller: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ingress-nginx}}}]
  clients: []
  # Nodes of other releases in the same cluster, which may use the gossip ports, such as [{ipBlock: {cidr: 10.8.0.0/14}}].
  nodes: []
  # Peers that may use the metrics and the admin API. The default allows all pods of the same namespace.
  operators: []
  # Additional peers, for a Prometheus in another namespace. For kube-prometheus-stack:
  # [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  prometheus: []

# Processors and memory of a node. Signaling uses one processor for each worker (gateway.workers in settings).
resources:
  # Resources that a machine must have available.
  requests: {cpu: 500m, memory: 512Mi}
  # Kubernetes ends a node that exceeds the memory limit. A limit of processor time would only slow the node down.
  limits: {memory: 2Gi}

# Labels of the machines that may run nodes.
nodeSelector: {}

# Taints of machines that nodes tolerate.
tolerations: []
