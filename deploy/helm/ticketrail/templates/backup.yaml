{{- if (.Values.backup).enabled }}
{{- $name := include "ticketrail.name" . }}
{{- $labels := include "ticketrail.jobLabels" (list . "backup") }}
{{- if and .Values.access.secret (not .Values.backup.token.secret) }}
{{- fail (printf "expected a token for the backup job, since access.secret is set, but the values have no backup.token.secret. See %s#back-up" (include "ticketrail.howTo" .)) }}
{{- end }}
{{- if not .Values.backup.storage.existingClaim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "ticketrail.backupClaim" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    # Backups outlive the release.
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.storage.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.backup.storage.size }}
---
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  # There is nothing to back up during a restore.
  suspend: {{ not (empty (.Values.restore).from) }}
  jobTemplate:
    metadata:
      labels:
        {{- $labels | nindent 8 }}
    spec:
      backoffLimit: 3
      # Six hours. A job that hangs would block all later ones.
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels:
            {{- $labels | nindent 12 }}
        spec:
          {{- include "ticketrail.jobPod" . | nindent 10 }}
          containers:
            - {{ include "ticketrail.jobContainer" (list . "backup") | indent 14 | trim }}
              env:
                - name: KEEP
                  value: {{ int .Values.backup.keep | quote }}
                - name: TICKETRAIL_ADDR
                  value: {{ include "ticketrail.address" . }}
                # Long enough for an election or a restart.
                - name: TICKETRAIL_TIMEOUT
                  value: 30s
                {{- if .Values.tls.secret }}
                - name: TICKETRAIL_TLS_CA
                  value: /run/secrets/tls/ca.crt
                {{- end }}
                {{- if .Values.backup.token.secret }}
                - name: TICKETRAIL_TOKEN_FILE
                  value: /run/secrets/token/{{ .Values.backup.token.key }}
                {{- end }}
              volumeMounts:
                - name: backups
                  mountPath: /backups
                {{- if .Values.tls.secret }}
                - name: tls
                  mountPath: /run/secrets/tls
                  readOnly: true
                {{- end }}
                {{- if .Values.backup.token.secret }}
                - name: token
                  mountPath: /run/secrets/token
                  readOnly: true
                {{- end }}
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ include "ticketrail.backupClaim" . }}
            {{- with .Values.tls.secret }}
            # The authority only, not the servers' key.
            - name: tls
              secret:
                secretName: {{ . }}
                items:
                  - key: ca.crt
                    path: ca.crt
            {{- end }}
            {{- with .Values.backup.token.secret }}
            - name: token
              secret:
                secretName: {{ . }}
                defaultMode: 0440
            {{- end }}
{{- end }}
