{{- if (.Values.restore).from }}
{{- $name := include "ticketrail.name" . }}
{{- $labels := include "ticketrail.jobLabels" (list . "restore") }}
# The claim that the StatefulSet would create for its first pod. It stays when `restore` is removed from the values.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ticketrail.pods" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.storage.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.storage.size }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  # A second attempt would fail for the same reason.
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- $labels | nindent 8 }}
    spec:
      {{- include "ticketrail.jobPod" . | nindent 6 }}
      containers:
        - {{ include "ticketrail.jobContainer" (list . "restore") | indent 10 | trim }}
          env:
            - name: FROM
              value: {{ (.Values.restore).from | quote }}
            - name: PAUSED
              value: {{ .Values.restore.paused | quote }}
            - name: TICKETRAIL_DATA_DIR
              value: /data
          volumeMounts:
            - name: backups
              mountPath: /backups
              readOnly: true
            - name: data
              mountPath: /data
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: {{ include "ticketrail.backupClaim" . }}
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ $name }}-0
{{- end }}
