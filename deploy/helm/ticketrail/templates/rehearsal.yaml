{{- if ((.Values.archive).rehearsal).enabled }}
{{- $own := .Values.archive.rehearsal }}
{{- $name := include "ticketrail.name" . }}
{{- if gt (len $name) 34 }}
{{- fail (printf "expected a release name of at most 34 characters, since the name of the rehearsal is made from it, but %q has %d" $name (len $name)) }}
{{- end }}
{{- $labels := include "ticketrail.jobLabels" (list . "archive-rehearsal") }}
apiVersion: batch/v1
kind: CronJob
metadata:
  # The alerts find it by the end of its name.
  name: {{ $name }}-archive-rehearsal
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  schedule: {{ $own.schedule | quote }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  # The archive does not grow during a restore. A standby's release can rehearse.
  suspend: {{ not (empty (.Values.restore).from) }}
  successfulJobsHistoryLimit: 1
  failedJobsHistoryLimit: 1
  jobTemplate:
    metadata:
      labels:
        {{- $labels | nindent 8 }}
    spec:
      # It waits out errors of the store by itself.
      backoffLimit: 0
      # Six hours. A job that hangs would block all later ones.
      activeDeadlineSeconds: 21600
      # A day. A pod that is kept for its log also keeps its volume.
      ttlSecondsAfterFinished: 86400
      template:
        metadata:
          labels:
            {{- merge (fromYaml $labels) .Values.pod.labels | toYaml | nindent 12 }}
          {{- with .Values.pod.annotations }}
          annotations:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never
          {{- include "ticketrail.archivePod" . | nindent 10 }}
          containers:
            - name: rehearsal
              {{- $flags := list "--data-dir=/data" (printf "--max-age=%s" $own.maxAge) }}
              {{- include "ticketrail.archiveContainer" (list . "rehearse" $flags list) | nindent 14 }}
              terminationMessagePolicy: FallbackToLogsOnError
              resources:
                {{- toYaml .Values.resources | nindent 16 }}
              volumeMounts:
                - name: data
                  mountPath: /data
                {{- with include "ticketrail.bucketMount" $ }}{{ trim . | nindent 16 }}{{ end }}
          volumes:
            - name: data
              ephemeral:
                volumeClaimTemplate:
                  metadata:
                    labels:
                      {{- $labels | nindent 22 }}
                  spec:
                    accessModes: [ReadWriteOnce]
                    {{- with $own.storage.className | default .Values.storage.className }}
                    storageClassName: {{ . }}
                    {{- end }}
                    resources:
                      requests:
                        storage: {{ $own.storage.size | default .Values.storage.size }}
            {{- with include "ticketrail.bucketVolume" $ }}{{ trim . | nindent 12 }}{{ end }}
{{- end }}
