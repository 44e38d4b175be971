apiVersion: v1
kind: Config
current-context: test
contexts:
  - name: test
    context: { cluster: test, user: node }
clusters:
  - name: test
    cluster: { server: "https://10.77.0.1:6443", certificate-authority: /run/ticketrail/pki/ca.crt }
users:
  - name: node
    user: { client-certificate: /run/ticketrail/pki/node.crt, client-key: /run/ticketrail/pki/node.key }
