# Relays for two databases: one with only what is required, and one with every value.
tls:
  secret: ticketrail-tls
access:
  secret: ticketrail-access
outbox:
  relays:
    - name: shop
      database:
        secret: shop-database
      token:
        secret: shop-relay
    - name: bank
      database:
        secret: bank-database
        key: uri
        filesSecret: bank-database-tls
        env:
          PGSSLMODE: verify-full
          PGSSLROOTCERT: /run/secrets/postgres/ca.crt
          PGSSLCERT: /run/secrets/postgres/tls.crt
          PGSSLKEY: /run/secrets/postgres/tls.key
      token:
        secret: bank-relay
        key: relay.token
      replicas: 3
      namespace: bank
      singleton: outbox
      ttl: 10s
      poll: 100ms
      probe: 0
      rate: 2000000
      keep: 30d
  resources:
    requests:
      cpu: 250m
      memory: 128Mi
    limits:
      memory: 1Gi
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
  token:
    secret: ticketrail-prometheus
  labels:
    release: prometheus
prometheusRule:
  enabled: true
