# docs/guide/kubernetes.md is the manual. Values marked [fixed] cannot change while the release's volumes exist.

# There is no public image: build deploy/docker/Dockerfile, and push it to your registry.
image:
  repository: capstan
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: ""
  # Names of Secrets. imagePullSecrets takes them as [{name: NAME}].
  pullSecrets: []

# [fixed] Objects are named RELEASE-capstan. The first value replaces `capstan`, and the second the whole name.
nameOverride: ""
fullnameOverride: ""
# For all objects and pods. The chart's selectors reserve app.kubernetes.io/name and /instance.
commonLabels: {}

# The number of nodes, from 3 to 64. Each key is stored on three of them, so further nodes need more shards.
replicas: 3
# [fixed] The number of shards at the first start. `capstan-admin reshard` changes it later.
shards: 1
# The pause between the pods of a rolling restart. It outlasts DNS caches, because the next pod may hand its shards to the last.
minReadySeconds: 35

# [fixed] Each node's volume: three times its data, plus half its memory, plus 6 GiB. It needs at least 3,000 IOPS, which
# some classes give only to large volumes. See docs/guide/sizing.md.
storage:
  size: 20Gi
  # Empty: the default class.
  storageClass: ""

# Directives of capstan.conf. A scalar is one argument, a list has several, and a list of lists gives several lines:
#   maxmemory: 1gb
#   client-output-buffer-limit: [pubsub, 32mb, 8mb, 60]
#   consistency: [["cache:*", local], ["cart:*", eventual]]
# Give each consistency level its own client, with a login: ACL SETUSER NAME ... consistency=local
# Set `pipeline-order: key` only if levels must share a pipelining connection.
config:
  io-threads: 2
  log-format: json
  # The Service sends each connection to any pod.
  reported-primary: self

# With `cluster`, CONFIG SET and CLIENT LIST, KILL and PAUSE cover all nodes; with `node`, one. What CONFIG SET stores for
# the cluster overrides `config` until CAPSTAN CONFIG UNSET. Empty: a new cluster gets `cluster`, and others keep theirs.
commandScope: ""

# The level that a pod must serve to get clients: strong, eventual or local. With a weak level, a pod that is cut off or
# catching up can be ready. It then gets STRONG clients too, and the disruption budget counts it as available.
readiness: strong
# Pods report their zone to clients as eu-west-1a instead of eu-west-1/eu-west-1a, as for valkey-glide's clientAz.
reportMachineZone: false

auth:
  # A Secret with the keys `password` and `cluster-secret`. Empty: they are generated once.
  existingSecret: ""
  # For a rotation: nodes also accept the Secret's key `other-cluster-secret`.
  acceptOtherClusterSecret: false

# Set one of these to use TLS on all ports. [fixed] is only whether TLS is on.
tls:
  # A Secret with the keys tls.crt, tls.key and ca.crt. The certificate must be valid for servers and clients.
  existingSecret: ""
  # An issuer of cert-manager that supplies ca.crt, such as {name: my-ca, kind: ClusterIssuer}.
  issuerRef: {}

backup:
  enabled: true
  # In UTC. An alert fires after 26 hours without a backup, so a rarer schedule needs config.health-max-backup-age.
  schedule: "0 3 * * *"
  # The number of backups to keep.
  keep: 14
  # Also stores all changes between the backups, for point-in-time recovery.
  archive: true
  # Cannot change for a location.
  encrypted: true
  # A Secret with the key `backup.key`. Empty: it is generated once.
  existingKeySecret: ""
  # Holds the backups unless s3.url is set. Without the archive it may stay unbound until the first backup, and block --wait.
  volume:
    size: 100Gi
    storageClass: ""
  s3:
    # s3://bucket/prefix
    url: ""
    # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Empty: the role of the ServiceAccount NAME-backup.
    existingSecret: ""
    # Empty: Amazon's.
    endpoint: ""
    region: ""
  # For a web identity (IRSA): {eks.amazonaws.com/role-arn: ARN}. EKS Pod Identity needs none.
  serviceAccountAnnotations: {}
  # Empty: a limit of 1Gi. These pods also take extraEnv, extraVolumes and extraVolumeMounts, as for AWS_CA_BUNDLE.
  resources: {}

monitoring:
  # A ServiceMonitor and a PrometheusRule with the alerts. They need the Prometheus Operator.
  enabled: false
  # The labels by which your Prometheus selects both, such as {release: kube-prometheus-stack}.
  labels: {}
  # A ConfigMap for the dashboard sidecar of Grafana's chart.
  dashboards: false

# Also takes labels, loadBalancerClass, loadBalancerSourceRanges, externalTrafficPolicy and trafficDistribution.
service:
  type: ClusterIP
  annotations: {}
# Further DNS names or IPv4 addresses by which clients connect. HTTP accepts them, and cert-manager's certificate has them.
hostNames: []
# Who may reach the client and HTTP ports, as the `from` list of a NetworkPolicy. Include Prometheus. Empty: everybody.
allowedClients: []
# [fixed]
clusterDomain: cluster.local

# Whether nodes must spread over three or more zones, and have a machine each: preferred or required.
spread:
  zones: preferred
  machines: preferred
# These add to the nodes' rules from `spread`. nodeAffinity applies to all pods of the release.
affinity: {}
topologySpreadConstraints: []

# For each node. It sizes its cache by the memory limit. A CPU limit would delay heartbeats.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}
# For the manager and `helm test`. Empty: limits of 256Mi and 128Mi.
managerResources: {}

# These apply to all pods of the release, and so do schedulerName, runtimeClassName, dnsConfig and hostAliases.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# Overrides fields of the containers' context, which has a read-only root and no privileges.
securityContext: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
