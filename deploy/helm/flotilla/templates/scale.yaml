{{- $name := include "flotilla.name" . }}
{{- $shrinking := gt (int (include "flotilla.installedReplicas" .)) (int .Values.replicas) }}
{{- $env := dict "NAME" $name "DOMAIN" (include "flotilla.domain" .) "REPLICAS" (int .Values.replicas) "SHRINKING" $shrinking }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "flotilla.labels" (list . "scale") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback,post-upgrade,post-rollback
    # A job that has failed stays, for its log.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ int .Values.scaleDownSeconds }}
  template:
    {{- include "flotilla.jobPod" (dict "root" . "component" "scale" "env" $env) | nindent 4 }}
