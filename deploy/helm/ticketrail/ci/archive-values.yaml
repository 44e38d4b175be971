# A cluster with two archivers, whose keys are in a Secret, and a nightly rehearsal.
tls:
  secret: ticketrail-tls
access:
  secret: ticketrail-access
archive:
  url: s3://orders-archive/ticketrail
  secret: ticketrail-bucket
  env:
    AWS_REGION: eu-west-1
  archiver:
    enabled: true
    replicas: 2
    every: 2s
    keep: 30d
    token:
      secret: ticketrail-backup
  rehearsal:
    enabled: true
networkPolicy:
  clients:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: shop
serviceMonitor:
  enabled: true
