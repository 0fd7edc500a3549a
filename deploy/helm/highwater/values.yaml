# `helm upgrade --reuse-values` ignores this file. So the templates treat a missing value like an empty one, and the
# default of each value that the last released chart did not have is empty or false.

# Image name, as your cluster pulls it.
image: highwater
# Image tag, in quotes. If empty, the chart's appVersion is used.
tag: ""
# Image with sh, cat, cmp, mv, sed and sleep, which copies each node's own file out of the secret. It can read the whole
# secret, so name a mirror or a digest that you trust. If empty: docker.io/library/busybox:1.37.0.
copierImage: ""
# Names of the secrets for a registry that requires a login.
imagePullSecrets: []

# Number of nodes. The secret must contain a file for each of them. 0 stops the cluster, and keeps its data.
nodes: 3
# Secret with the files node-1.toml, node-2.toml and so on, and admin.toml. `highwater cluster prepare --kubernetes`
# calls it RELEASE-nodes.
secret: highwater-nodes

# Settings of all nodes, as `highwater serve --example` lists them. They override the nodes' files and envSecret, and a
# change restarts the nodes. $(NODE) stands for the number of the node.
#   topic.partitions: 6
#   storage.url: s3://backups/highwater?region=eu-west-1
settings: {}
# Optional secret with variables for all nodes, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
envSecret: ""

storage:
  # Disk size of each node. To change it later, enlarge the volume claims instead.
  size: 100Gi
  # Storage class. If empty, the cluster's default is used.
  className: ""

# Memory beyond a few hundred MB serves as page cache. A node plans with its limit, so request all of it in production.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 4Gi

# How the nodes are spread over machines. They always prefer different zones.
#   strict      Two nodes never share a machine. A node without a machine of its own waits for one.
#   even        Nodes share a machine only if there are fewer usable machines than nodes.
#   preferred   Nodes also share a machine if the others have no room, or cannot reach the volume.
# If empty: even, but a release that has preferred keeps it.
spread: ""
# Select the machines that the nodes and the Jobs run on.
nodeSelector: {}
tolerations: []

# Services for clients outside Kubernetes.
external:
  # A service for each node, RELEASE-NUMBER-external. The nodes need `highwater cluster prepare --external`.
  enabled: false
  # LoadBalancer, or ClusterIP behind a gateway of your own. It also applies to the shared service.
  type: LoadBalancer
  # Annotations of each node's service. NODE stands for the number of its node.
  #   external-dns.alpha.kubernetes.io/hostname: highwater-NODE.example.com
  annotations: {}
  # One service for all ready nodes, RELEASE-external. The nodes need `highwater cluster prepare --also-name`.
  shared:
    enabled: false
    annotations: {}

# Topics, queues, users, rights and quotas. A Job runs `highwater apply` after each install and upgrade.
apply:
  # The text of each file, by its name. Names end in .toml.
  files: {}
  # Optional secret whose keys appear as files beside them, for password_file.
  secret: ""
  # Allows changes that can delete records.
  allowDestructive: false

# Upgrades even if a node is down. Set it on the command line, and only for the upgrade that repairs the cluster.
skipUpgradeCheck: false
# Before a node stops, it waits up to this long until the others have a majority in sync without it.
stopWaitSeconds: 300

serviceAccount:
  # An existing account for the nodes and the Jobs. If empty, the chart creates one with the release's name for the
  # nodes.
  name: ""
  # Annotations of the created account, such as a role for the bucket.
  #   eks.amazonaws.com/role-arn: arn:aws:iam::111122223333:role/highwater
  annotations: {}

# Leaves out the user and group id 65532, for platforms that assign their own, such as OpenShift.
omitUserIds: false

# A PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  # Secret with the keys username, password and ca.pem. If empty: RELEASE-metrics.
  secret: ""

# Annotations of the nodes' pods, for example for a Prometheus server that discovers its targets by them. That server
# needs a user who may describe the cluster (docs/operate/monitoring.md), and server_name: RELEASE.NAMESPACE.svc.
#   prometheus.io/scrape: "true"
#   prometheus.io/scheme: https
#   prometheus.io/port: "7402"
podAnnotations: {}

# Changes to the chart's objects, for all that has no value of its own. Maps are merged, and so are lists of objects
# with names. Other lists are replaced, and null removes a field. The keys are statefulSet, service, clientService,
# externalService, sharedService, podDisruptionBudget, serviceAccount, podMonitor, checkJob, applyJob and
# applyConfigMap.
#   statefulSet:
#     spec:
#       template:
#         spec:
#           priorityClassName: databases
#           containers:
#             - {name: highwater, imagePullPolicy: Always}
merge: {}
