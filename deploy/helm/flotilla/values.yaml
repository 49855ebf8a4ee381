# docs/helm.md explains the procedures. values.schema.json refuses unknown and unsafe values.

# The number of nodes: 1, or 3 and more. Change it with `helm upgrade`, never with `kubectl scale`.
replicas: 3

# Whether empty pods may form a new cluster. "auto" allows it from `helm install` until the cluster
# has formed. Tools that apply `helm template` need "never" after the first installation.
bootstrap: auto

image:
  repository: flotilla
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

clusterDomain: cluster.local

# Further options of kvd, named as in its configuration file, such as `log_format: json`.
options: {}

etcd:
  # Serves etcd's API on port 2379, and its metrics and health paths in plaintext on port 2381.
  enabled: true

tls:
  # A Secret with ca.crt, tls.crt and tls.key for the nodes. Empty means plaintext.
  secret: ""
  # A Secret with the same keys for the user root. The chart's scripts and jobs present it.
  rootSecret: ""
  # The common names that identify a node's certificate, as in --tls-node-name.
  nodeNames: [node]
  # Refuses clients that have no trusted certificate.
  requireClientCertificate: true
  # The key of a revocation list in `secret`, such as ca.crl.
  revocationList: ""

# The volume of each node. Kubernetes does not let an upgrade change these.
storage:
  size: 20Gi
  # Empty selects the default class.
  className: ""

resources:
  requests: {cpu: 500m, memory: 2Gi}
  # kvd sizes its caches by this limit.
  limits: {memory: 2Gi}

jobResources:
  requests: {cpu: 50m, memory: 128Mi}

spread:
  # "required" leaves a pod pending rather than spread unevenly; "preferred" does not.
  zones: preferred
  # "required" never puts two nodes on one host.
  hosts: required

disruptionBudget:
  # At most 1, because a shard with three replicas loses its quorum with two of them.
  maxUnavailable: 1

# How long a restarted node must be ready before a rolling update takes the next one.
minReadySeconds: 10
# How long a node may take to replay its log, or to wait for its cluster, before it is restarted.
startSeconds: 3600
# How long the removal of members may take before a scale-down fails.
scaleDownSeconds: 3600

service:
  type: ClusterIP
  annotations: {}

backup:
  # A cron schedule, such as "0 * * * *". Empty takes no backups.
  schedule: ""
  # s3://BUCKET/PREFIX, or a relative directory on `claim`. A location belongs to one cluster.
  location: ""
  # An existing PersistentVolumeClaim, for locations that are directories.
  claim: ""
  # How much of the past stays restorable. Empty never prunes.
  keep: 7d
  # A Secret whose keys become variables of nodes and jobs, such as AWS_ACCESS_KEY_ID.
  credentialsSecret: ""
  # A Secret whose key backup.key encrypts the backups.
  keySecret: ""

restore:
  # The location that the suspended CronJob NAME-restore reads. Defaults to backup.location.
  location: ""
  # Further arguments of `kvctl restore`, such as [--replace].
  arguments: []

# These apply to the nodes and the jobs.
serviceAccountName: ""
priorityClassName: ""
nodeSelector: {}
tolerations: []

# These apply to the nodes only.
podAnnotations: {}
podLabels: {}
