{{- $name := include "flotilla.name" . }}
{{- $backup := .Values.backup }}
{{- $key := ternary (list) (list "--key-file" "/etc/flotilla/backup/backup.key") (empty $backup.keySecret) }}
{{- if $backup.schedule }}
{{- $env := dict "LOCATION" (include "flotilla.location" $backup.location) "KEEP" $backup.keep }}
{{- $claim := ternary "" $backup.claim (hasPrefix "s3://" $backup.location) }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "flotilla.labels" (list . "backup") | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A second attempt resumes the first.
      backoffLimit: 3
      template:
        {{- include "flotilla.jobPod" (dict "root" . "component" "backup" "env" $env "args" $key "claim" $claim) | nindent 8 }}
{{- end }}
{{- with .Values.restore.location | default $backup.location }}
{{- $args := concat (list (include "flotilla.location" .)) $key $.Values.restore.arguments }}
{{- $claim := ternary "" $backup.claim (hasPrefix "s3://" .) }}
---
# Only a template for `kubectl create job --from`: it is suspended, and February has no 31st.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-restore
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "flotilla.labels" (list $ "restore") | nindent 4 }}
spec:
  suspend: true
  schedule: "0 0 31 2 *"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        {{- include "flotilla.jobPod" (dict "root" $ "component" "restore" "command" (list "kvctl" "restore") "args" $args "claim" $claim) | nindent 8 }}
{{- end }}
