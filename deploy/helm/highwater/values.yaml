# Image name, as your cluster pulls it. No image is published: build it with deploy/Dockerfile.
image: highwater
# Image tag. If empty, the chart's appVersion is used.
tag: ""
# Names of the secrets for a registry that requires a login.
imagePullSecrets: []

# Number of nodes. The secret must contain a file for each of them.
nodes: 3
# Secret with the files node-1.toml, node-2.toml and so on, and admin.toml, as `highwater cluster prepare` wrote them.
secret: highwater-nodes

# Optional secret with variables for all nodes, such as HIGHWATER_STORAGE_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
envSecret: ""

storage:
  # Disk size of each node. To change it later, enlarge the volume claims instead.
  size: 100Gi
  # Storage class. If empty, the cluster's default is used.
  className: ""

# A service for each node, for clients outside Kubernetes. The nodes need `highwater cluster prepare --external`.
external:
  enabled: false
  # LoadBalancer, or ClusterIP behind a gateway of your own.
  type: LoadBalancer
  # Annotations of each service. NODE stands for the number of its node.
  #   external-dns.alpha.kubernetes.io/hostname: highwater-NODE.example.com
  annotations: {}

# Before a node stops, it waits up to this long until the others have a majority in sync without it.
stopWaitSeconds: 300

# Memory beyond a few hundred MB serves as page cache.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 4Gi

# Annotations for a Prometheus server that discovers its targets by them. The server needs a user with the
# right to describe the cluster (docs/monitoring.md). It also needs insecure_skip_verify, because the
# certificates contain the names of the nodes, not the addresses of their pods.
#   prometheus.io/scrape: "true"
#   prometheus.io/scheme: https
#   prometheus.io/port: "7402"
podAnnotations: {}

# Select the machines that the nodes run on.
nodeSelector: {}
tolerations: []
