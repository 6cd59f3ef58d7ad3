# Settings of the chart. `values.schema.json` checks them before anything is sent to the cluster.

image:
  # Built by deploy/package/Containerfile and pushed to a registry of yours.
  repository: esker
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Keys below `settings` of a role are those of `esker config show --role ROLE --all`, such as `gateway.tail-cache: 1GiB`.

metadata:
  # 1, 3 or 5. For other numbers later on see `esker metadata add`.
  replicas: 3
  disk: { size: 10Gi, storageClass: "" }
  settings: {}
  resources:
    requests: { cpu: 250m, memory: 512Mi }
    limits: { memory: 1Gi }
  # Additional volumes and their mounts, in Kubernetes' syntax: for a client CA, a JWKS file or a key file that `settings` names.
  extraVolumes: []
  extraVolumeMounts: []

bookie:
  replicas: 3
  # With a bucket: room for what is written in a few hours. Without one: for all that topics keep, three times.
  disk: { size: 100Gi, storageClass: "" }
  settings: {}
  resources:
    requests: { cpu: "1", memory: 1Gi }
    limits: { memory: 2Gi }
  extraVolumes: []
  extraVolumeMounts: []

gateway:
  replicas: 2
  # SASL mechanisms of the Kafka and native listeners: scram-sha-256, scram-sha-512, oauthbearer. They also turn ACLs on.
  # Empty: any client that can connect has full access. examples/secure.yaml turns on authentication and TLS.
  login: []
  # TLS for Kafka's clients inside of the cluster. Esker's own always have it.
  kafkaTls: false
  # Kafka clients inside Kubernetes use only the Service, which prefers gateways in their zone. Requires Kubernetes 1.31.
  sharedAddress: false
  settings: {}
  resources:
    requests: { cpu: "1", memory: 2Gi }
    limits: { memory: 4Gi }
  extraVolumes: []
  extraVolumeMounts: []
  # SSD cache for reads from the bucket: an emptyDir on the Kubernetes node's disk. "" turns it off.
  cache: { size: 4Gi }
  # Takes the place of `replicas`.
  autoscaling: { enabled: false, min: 2, max: 8, cpu: 70 }
  # Clients that are not in the cluster. Each gateway is reached by an address of its own.
  outside:
    enabled: false
    # LoadBalancer: a Service for each gateway. HostPort: the ports of the machine that it runs on.
    type: LoadBalancer
    # Its name for clients: gateway-{n}.mq.example.com with its number, or for HostPort {machine}.example.com with the machine's name.
    host: ""
    # HostPort with cert-manager: what follows the first dot in the names of Kubernetes nodes, such as [ec2.internal]. The certificate
    # has a wildcard for each. Empty: taken from the current nodes, which requires permission to list them; [""] skips that.
    machineDomains: []
    # Kafka's clients, always with TLS and a login. The certificate is of the cluster's own authority, or in a Secret of type
    # kubernetes.io/tls.
    kafka: { port: 9094, login: [scram-sha-512], certificate: "" }
    # Esker's own clients come by `host` from inside too, so it must lead there from everywhere. Wants `gateway.login`.
    quic: false
    annotations: {}
    # Who may come, by address: [203.0.113.0/24]
    sourceRanges: []

# The pod that runs the console and `esker` commands.
admin:
  extraVolumes: []
  extraVolumeMounts: []

# One `esker mirror run` Deployment for each source cluster: deploy/docs/mirror-topics.md. For example:
#   old:
#     config: { source: "kafka-1:9092", topics: [orders-*] }   # the keys of the mirror's file
#     replicas: 1
#     secret: old-kafka   # mounted at /etc/esker/secret
#     user: mirror        # with gateway.login; the password is the Secret's key `esker-password`
#     resources: {}
mirrors: {}

# What topics are made with. Decided at the cluster's birth.
topics: { partitions: 1, autoCreate: false }

# Where closed segments go, and copies of the metadata. Without it bookies keep everything.
bucket:
  # s3://BUCKET/PREFIX?region=eu-central-1, gs://, az://
  url: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, GOOGLE_... or AZURE_... Empty: the role of the service account.
  credentials: ""

tls:
  # Has cert-manager make all certificates. Without it the Secrets NAME-metadata-tls, -bookie-tls, -gateway-tls and -admin-tls are
  # yours to fill by `esker tls`: deploy/docs/install/kubernetes.md.
  certManager: true
  # An issuer of yours that signs URIs: {name: ..., kind: ClusterIssuer}. Empty: an authority for this cluster alone.
  issuer: {}
  # Each role's certificate is good for so many nodes. A change restarts them all.
  nodes: 32

# Restarts after `helm upgrade`. RollingUpdate: the chart's roller pod replaces one node of each role at a time; it has a Role for that.
# OnDelete: when you delete pods, as esker-roll does.
updates: RollingUpdate

# Pods that a lower `replicas` may stop, because you have drained them or removed them from the quorum: [esker-metadata-4]
decommissioned: []

# Longest time for which cluster DNS and node-local caches together keep an old answer. A new pod waits this long before it starts, so
# that peers and clients can reach it. CoreDNS caches for 30 s by default. 0 turns the wait off.
dnsCacheSeconds: 30

# How strictly pods of a role are kept apart: DoNotSchedule or ScheduleAnyway. With machines: DoNotSchedule, no two bookies and no two
# metadata nodes share a Kubernetes node.
spread: { zones: ScheduleAnyway, machines: DoNotSchedule }

serviceAccount:
  create: true
  name: ""
  # The role that may use the bucket: {eks.amazonaws.com/role-arn: ...}
  annotations: {}

# Has Prometheus Operator scrape all nodes, for the rules in deploy/alerts.
podMonitor: false

# All pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}

clusterDomain: cluster.local
# "[::]" where pods have IPv6 addresses only.
listen: 0.0.0.0
