{{/* What the backup job and the restore job share. */}}

{{/* The labels of a job, its pods and its claim, given (list . "backup"). Their name differs from that of the servers, so that the
Services, the disruption budget and a selector for the data volumes do not match them. */}}
{{- define "ticketrail.jobLabels" -}}
{{- $top := first . }}
{{- $name := include "ticketrail.name" $top }}
{{- if gt (len $name) 45 }}
{{- fail (printf "expected a release name of at most 45 characters, since the names of jobs are made from it, but %q has %d" $name (len $name)) }}
{{- end }}
{{- set (include "ticketrail.labels" $top | fromYaml) "app.kubernetes.io/name" (printf "%s-%s" $name (last .)) | toYaml }}
{{- end }}

{{- define "ticketrail.backupClaim" -}}
{{ .Values.backup.storage.existingClaim | default (printf "%s-backup" (include "ticketrail.name" .)) }}
{{- end }}

{{- define "ticketrail.jobPod" -}}
restartPolicy: Never
{{ include "ticketrail.clientPod" . }}
{{- end }}

{{/* A job's container, which runs the script given as (list . "backup"). */}}
{{- define "ticketrail.jobContainer" -}}
{{- $top := first . -}}
name: {{ last . }}
image: {{ include "ticketrail.image" $top }}
imagePullPolicy: {{ $top.Values.image.pullPolicy }}
workingDir: /backups
command:
  - /bin/sh
  - -c
  - |
    {{- $top.Files.Get "files/backups.sh" | trim | nindent 4 }}
    {{- $top.Files.Get (printf "files/%s.sh" (last .)) | trim | nindent 4 }}
resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: {{ $top.Values.resources.limits.memory }}
{{ include "ticketrail.containerSecurity" $top }}
{{- end }}
