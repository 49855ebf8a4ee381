{{- $name := include "flotilla.name" . }}
{{- $wanted := or (eq .Values.bootstrap "always") (and (eq .Values.bootstrap "auto") .Release.IsInstall) }}
{{- if and (eq .Values.bootstrap "auto") (not $wanted) }}
{{- /* An upgrade may repair an installation whose cluster has not formed yet. */}}
{{- range (lookup "batch/v1" "Job" .Release.Namespace "").items }}
{{- if and (regexMatch (printf "^%s-bootstrap-[0-9]+$" $name) .metadata.name) (not (dig "status" "succeeded" 0 .)) }}
{{- $wanted = true }}
{{- end }}
{{- end }}
{{- end }}
{{- if $wanted }}
# This name resolves only while the job's pod runs, and empty pods bootstrap only while it resolves.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-bootstrap
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "flotilla.labels" (list . "bootstrap") | nindent 4 }}
spec:
  clusterIP: None
  selector:
    {{- include "flotilla.selector" (list . "bootstrap") | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-bootstrap-{{ .Release.Revision }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "flotilla.labels" (list . "bootstrap") | nindent 4 }}
spec:
  backoffLimit: 100
  template:
    {{- include "flotilla.jobPod" (dict "root" . "component" "bootstrap") | nindent 4 }}
{{- end }}
