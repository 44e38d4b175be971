# A standby, which reaches the bucket through a service account. Its archiver and its backups start after the promotion.
insecure: true
archive:
  url: s3://orders-archive/ticketrail
  serviceAccountName: ticketrail-bucket
  archiver:
    enabled: true
  standby:
    enabled: true
backup:
  enabled: true
serviceMonitor:
  enabled: true
