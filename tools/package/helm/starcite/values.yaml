# The number of nodes: 1 or 3. Never lower it: one node of three has no quorum.
replicas: 3

image:
  # Required. The chart of a release names the release's image. For another image, build
  # tools/package/Dockerfile, and push the result to your registry.
  repository: ""
  # The chart's appVersion if empty.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets for the registry.
  pullSecrets: []

# Environment variables of the server. STARCITE_AUTH_MODE is required.
# Write "on" and "off" in quotes, because YAML reads the bare words as true and false.
settings: {}

# Secret variables, such as SECRET_KEY_BASE or DATABASE_URL. Three nodes require SECRET_KEY_BASE.
# Name a Secret whose keys are the variables:
existingSecret: ""
# Or list them, and the chart creates the Secret:
secrets: {}

# Threads that serve requests. A new volume gets one shard for each.
cores: 1

# The user and group of the pods and their volumes. With auto, the platform must assign them, as
# OpenShift does.
userId: 999

resources:
  requests:
    cpu: "1"
    memory: 2Gi
  # The server sizes its budgets for events and sessions from the memory limit. A CPU limit would
  # pause the node, and appends with it.
  limits:
    memory: 2Gi

# The volume of each pod. Kubernetes does not let an upgrade change these values.
storage:
  size: 20Gi
  # The cluster's default class if empty.
  className: ""

backup:
  # A PersistentVolumeClaim of yours, which the pods mount at /backups. Three pods need the access
  # mode ReadWriteMany. Each pod writes to the directory with its name. Empty means no backups.
  claimName: ""
  # When each pod runs `starcite backup`, in UTC. With [], the pods only mount the claim.
  times: ["03:00"]
  # The number of copies that each pod keeps.
  keep: 1
  # Of the container starcite-backup. If it exceeds a memory limit, its restart makes the pod unready.
  resources:
    requests:
      cpu: 100m
      memory: 256Mi

# Starts the pods with their volumes, but without a server, for offline commands. The cluster is
# unavailable meanwhile. After each change of this value, delete all pods together.
maintenance: false

# Objects for the Prometheus Operator.
monitoring:
  # Scrapes each pod.
  podMonitor: false
  # Loads the shipped alerts. They cover all clusters that a Prometheus scrapes, so it needs them once.
  prometheusRule: false
  # The labels by which your Prometheus selects both objects.
  labels: {}

# Whether pods must (required) or should (preferred) run on different hosts and in different zones.
spread:
  hosts: required
  zones: preferred

service:
  type: ClusterIP
  port: 4000
  annotations: {}

serviceAccount:
  create: true
  # The name of the StatefulSet if empty.
  name: ""
  # For example eks.amazonaws.com/role-arn, for an archive in S3.
  annotations: {}

# How long a pod keeps serving after its deletion, and how long an update waits after a pod is
# ready. It must exceed the time in which Services and load balancers notice a change.
endpointDelaySeconds: 10

# For files such as certificates.
extraVolumes: []
extraVolumeMounts: []

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
