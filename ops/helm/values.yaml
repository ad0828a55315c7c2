# docs/guides/kubernetes.md has the steps. `args` are further options of a command, such as ["--journal-days", "7"].

# Built from ops/Containerfile, and pushed to a registry of yours. There is no public image.
image: ""
imagePullSecrets: []
clusterDomain: cluster.local

# The Raft backend, matchengine or hashicorp. A volume belongs to one.
engine: matchengine
# Certificates from the secrets POD-tls of each node, and RELEASE-web-tls, RELEASE-fix-tls and RELEASE-export-tls.
# With false, every pod that reaches a node can trade and rule the cluster.
tls: true
# Whether `helm install` founds a cluster. Set it to false for a restore.
init: true
# After a restore or a recovery: the identity of the cluster with which the exporters continue. Set it for one upgrade only.
acceptCluster: ""

voters:
  replicas: 3
  # Each on a machine of its own. Set it to false to try the chart on fewer machines.
  spread: true
  # For the journal (--journal-size, 4 GiB), the log and four snapshots. On a smaller volume, lower --journal-size in `args`.
  storage: 10Gi
  storageClass: ""
  args: []
  # No limit for the processor: a throttled leader looks dead. The limit for memory is 1 GiB above the node's own
  # (--memory, 4 GiB), which leaves room for commands in the pod. If you lower it, lower --memory in `args` too.
  resources: {requests: {cpu: "1", memory: 1Gi}, limits: {memory: 5Gi}}
  nodeSelector: {}
  tolerations: []

nonvoters:
  replicas: 0
  spread: false
  storage: 10Gi
  storageClass: ""
  args: []
  resources: {requests: {cpu: "1", memory: 1Gi}, limits: {memory: 5Gi}}
  nodeSelector: {}
  tolerations: []

web:
  replicas: 0
  # A secret with the file web-keys.json. Without it, only public data are served.
  secret: ""
  # A secret with tls.crt and tls.key for HTTPS. Without it, `insecure` has to be true.
  clientTlsSecret: ""
  insecure: false
  service: {type: ClusterIP, port: 8080}
  args: []
  resources: {requests: {cpu: 500m, memory: 256Mi}}
  nodeSelector: {}
  tolerations: []

fix:
  replicas: 0
  # A secret with the file sessions.toml.
  secret: ""
  # A secret with ca.crt, tls.crt and tls.key for clients. Without it, `insecure` has to be true.
  clientTlsSecret: ""
  insecure: false
  service: {type: ClusterIP, port: 9878}
  args: []
  resources: {requests: {cpu: 500m, memory: 256Mi}}
  nodeSelector: {}
  tolerations: []

# An exporter runs if it has a target.
postgres:
  # Without the password: postgresql://user@host/database
  target: ""
  # A secret with the key `password`. Its other keys are files in /secret, such as the server's authority.
  secret: ""
  args: []
  resources: {requests: {cpu: 250m, memory: 256Mi}}
  nodeSelector: {}
  tolerations: []

kafka:
  # The brokers: host:9092,host:9092
  target: ""
  # A secret with the file kafka.properties. Its other keys are files in /secret.
  secret: ""
  args: []
  resources: {requests: {cpu: 250m, memory: 256Mi}}
  nodeSelector: {}
  tolerations: []

# For the Prometheus Operator.
prometheus:
  podMonitor: false
  # The rules cover all releases that a Prometheus watches, so one of them has to bring them.
  rules: false
  # By which your Prometheus selects both.
  labels: {}
