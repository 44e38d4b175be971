# With TLS and access control. Pods have certificates, and no secret.
peerSecret:
  enabled: false
peerTls:
  secret: ticketrail-peers
tls:
  secret: ticketrail-tls
  clientCertificates: true
access:
  secret: ticketrail-access
