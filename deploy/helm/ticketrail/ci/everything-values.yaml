# Every value differs from its default, except for `insecure` and those in the other files here.
image:
  repository: registry.example.com:5000/queues/ticketrail
  digest: sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
  pullPolicy: Always
  pullSecrets: [registry]
replicas: 5
settings:
  auto_create: false
  auto_finalize_upgrade: true
  log_format: pretty
  max_connections: 2000000
  trace_endpoint: http://collector.monitoring:4317
  trace_ratio: 0.05
storage:
  size: 100Gi
  className: fast
resources:
  requests:
    cpu: 2
    memory: 4Gi
  limits:
    memory: 4Gi
spread:
  zones: required
  machines: required
peerSecret:
  name: shared
  key: raft
peerTls:
  secret: ticketrail-peers
tls:
  secret: ticketrail-tls
access:
  secret: ticketrail-access
  key: rules.toml
backup:
  enabled: true
  schedule: "30 2 * * *"
  keep: 7
  token:
    secret: ticketrail-backup
    key: backup.token
  storage:
    size: 1Ti
    className: cheap
service:
  type: LoadBalancer
  annotations:
    example.com/internal: "true"
networkPolicy:
  clients:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: shop
  http:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
serviceMonitor:
  enabled: true
  interval: 30s
  token:
    secret: ticketrail-prometheus
    key: token
  labels:
    release: prometheus
prometheusRule:
  enabled: true
  labels:
    release: prometheus
dashboards:
  enabled: true
pod:
  annotations:
    example.com/team: kitchen
  labels:
    team: kitchen
  nodeSelector:
    example.com/disk: nvme
  tolerations:
    - key: queues
      operator: Exists
  priorityClassName: important
