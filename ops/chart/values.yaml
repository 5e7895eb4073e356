# One release is one replica. docs/operate/containers.md has the procedures.

# Required: the image, as you have pushed it to your registry.
image: ""
imagePullSecrets: []

# Required: the text of genesis.toml (--set-file).
genesis: ""
# Required: the version that the cluster has or is founded with. A new home consents to it, and so does an older one
# once the cluster has it. A consent is final.
clusterVersion: 0
# Required: the name of a Secret with the replica's `key`, and during a rotation its `next-key`.
keySecret: ""
# The text of the owner's join file (--set-file); needed for the first start.
owner: ""
# The text of a members file (--set-file); needed if the replica joined later or has rotated its key.
members: ""

# With an empty volume, wait for the operator instead of asking to rejoin. No value makes a journal.
awaitFirstStart: false

# Runs the Pod without its replica, so that `kubectl exec` can work on the volume.
maintenance: false

# Settings of node.toml, such as `independent: true` or `keep_hours: 720`. With IPv6, listen on "[::]". Keep the ports.
settings:
  listen_address: 0.0.0.0:27100
  client_listen_address: 0.0.0.0:27101
  http_address: 0.0.0.0:27102

# The name of a Secret with the file `archive-credentials`, if `settings.archive` names a bucket.
archiveSecret: ""

# Kubernetes does not let an upgrade change these.
storage:
  size: 20Gi
  className: ""

# Unless you name any memory, a replica requests 2Gi. Its caches take at most half of a limit; docs/operate/sizing.md has the rest.
resources:
  requests: { cpu: "1" }
nodeSelector: {}
tolerations: []
affinity: {}

# Further variables, volumes and mounts of the replica, as a Pod has them.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# These apply to the gateway too.
commonLabels: {}
commonAnnotations: {}
podLabels: {}
podAnnotations: {}
priorityClassName: ""
serviceAccountName: ""
# Each of these replaces the chart's own, which has user and group 65532 and meets the profile `restricted`. OpenShift chooses the
# user itself, so there set podSecurityContext to { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }.
podSecurityContext: {}
securityContext: {}

# A second Service, for replicas and clients outside of this Kubernetes cluster.
external:
  enabled: false
  type: LoadBalancer
  annotations: {}

# `replica`: a drain does not evict this replica while it is ready, because Kubernetes cannot see the others.
# `namespace`: a drain evicts one of the namespace's replicas at a time. Set it in one release, and `none` in the others.
disruptionBudget: replica
# With `namespace`, the number of replicas in it. 0 counts those of the genesis, so set it when the members change.
namespaceReplicas: 0

gateway:
  enabled: false
  # Each gateway uses two of the sessions that its key may have open.
  replicas: 1
  # The name of a Secret with the `key` of a client, and if it has them its `passphrase`, `own-replicas`, `encryption-key.N` and `seals.json`.
  keySecret: ""
  # With an encryption key, the gateway writes plain values only under these prefixes, such as /registry/.
  publicPrefixes: []
  # The name of a Secret with `tls.crt`, `tls.key`, and the `ca.crt` that signs the callers' certificates.
  # The gateway admits everybody who has such a certificate, unless `options` has --allowed-name.
  tlsSecret: ""
  # With IPv6, "[::]".
  listenHost: 0.0.0.0
  # Further options of `conclave gateway`, such as --allowed-name=shop.
  options: []
  # Unless you name any memory, a gateway gets 512Mi as request and limit. Its unsent responses may take an eighth of a limit.
  resources:
    requests: { cpu: 100m }
  affinity: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

# Objects for the Prometheus Operator.
prometheus:
  podMonitor: false
  # The alerts cover all replicas and gateways, so one release is enough.
  rules: false
  # The labels by which your Prometheus selects these objects.
  labels: {}
