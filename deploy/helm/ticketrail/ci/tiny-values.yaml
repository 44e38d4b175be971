# One pod, to try it on a laptop.
replicas: 1
insecure: true
settings:
  console: true
  disk_low_bytes: 256 MiB
  disk_critical_bytes: 64 MiB
  ballast_bytes: 64 MiB
storage:
  size: 2Gi
resources:
  requests:
    cpu: 50m
    memory: 128Mi
  limits:
    memory: 512Mi
