# It needs no role. With access.kubernetes, the servers read the public keys of Kubernetes under it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "ticketrail.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ticketrail.labels" . | nindent 4 }}
automountServiceAccountToken: false
