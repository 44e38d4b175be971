{{- if (.Values.ingress).enabled }}
{{- $ingress := .Values.ingress }}
{{- if not .Values.access.secret }}
{{- fail (printf "expected access.secret with an Ingress, since anybody who reached the console could change everything. See %s#publish-the-console" (include "ticketrail.howTo" .)) }}
{{- end }}
# The console. Any ready pod can answer any request.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "ticketrail.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ticketrail.labels" . | nindent 4 }}
  {{- with $ingress.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $ingress.tlsSecret }}
  tls:
    - hosts: [{{ quote $ingress.host }}]
      secretName: {{ quote . }}
  {{- end }}
  rules:
    - host: {{ required "expected the console's host name in ingress.host" $ingress.host | quote }}
      http:
        paths:
          - path: {{ $ingress.path | trimSuffix "/" | default "/" | quote }}
            pathType: Prefix
            backend:
              service:
                name: {{ include "ticketrail.name" . }}
                port:
                  name: http
{{- end }}
