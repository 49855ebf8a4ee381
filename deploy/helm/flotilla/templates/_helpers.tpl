{{/* The prefix of all names. Its bound leaves room for suffixes in job names and pod labels. */}}
{{- define "flotilla.name" -}}
{{- $name := ternary .Release.Name (printf "%s-flotilla" .Release.Name) (contains "flotilla" .Release.Name) -}}
{{- if or (gt (len $name) 44) (not (regexMatch "^[a-z][a-z0-9-]*$" $name)) -}}
{{- fail (printf "the name %s must start with a letter, have no dot and have at most 44 characters: choose another release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{/* The domain of the pods' names. */}}
{{- define "flotilla.domain" -}}
{{ include "flotilla.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "flotilla.endpoints" -}}
{{- range $ordinal := until (int .Values.replicas) -}}
{{ if $ordinal }},{{ end }}{{ include "flotilla.name" $ }}-{{ $ordinal }}.{{ include "flotilla.domain" $ }}:7101
{{- end -}}
{{- end }}

{{/* Takes the root context and a component. */}}
{{- define "flotilla.selector" -}}
app.kubernetes.io/name: flotilla
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Takes the root context and a component. */}}
{{- define "flotilla.labels" -}}
{{- $root := first . -}}
{{ include "flotilla.selector" . }}
app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ $root.Chart.Name }}-{{ $root.Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The replicas of the installed StatefulSet, or 0 if there is none or no API server. */}}
{{- define "flotilla.installedReplicas" -}}
{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "flotilla.name" .) | dig "spec" "replicas" 0 }}
{{- end }}

{{/* Takes the root context and the name of a file in scripts/. Kubernetes reads $$ as $. */}}
{{- define "flotilla.command" -}}
{{- $files := (first .).Files -}}
command:
  - bash
  - -c
  - |
    {{- print ($files.Get "scripts/common.sh") ($files.Get (printf "scripts/%s.sh" (last .))) | replace "$" "$$" | trim | nindent 4 }}
  - {{ last . }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "flotilla.pod" -}}
# Service links such as FLOTILLA_PORT would look like options of kvd.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  runAsUser: 7100
  runAsGroup: 7100
  fsGroup: 7100
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# The chart's names are complete, so they skip the search domains.
dnsConfig:
  options: [{name: ndots, value: "2"}]
{{- range $field := list "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "flotilla.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- with .Values.backup.credentialsSecret }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
{{- end }}

{{/* The variables, mounts and volumes that kvctl needs. */}}
{{- define "flotilla.clientEnv" -}}
{{- if .Values.tls.secret -}}
- {name: KVCTL_TLS_CA, value: /etc/flotilla/root/ca.crt}
- {name: KVCTL_TLS_CERT, value: /etc/flotilla/root/tls.crt}
- {name: KVCTL_TLS_KEY, value: /etc/flotilla/root/tls.key}
{{- end }}
{{- end }}

{{- define "flotilla.clientMounts" -}}
- {name: tmp, mountPath: /tmp}
{{- if .Values.tls.secret }}
- {name: root, mountPath: /etc/flotilla/root, readOnly: true}
{{- end }}
{{- if .Values.backup.keySecret }}
- {name: backup-key, mountPath: /etc/flotilla/backup, readOnly: true}
{{- end }}
{{- end }}

{{- define "flotilla.clientVolumes" -}}
- {name: tmp, emptyDir: {}}
{{- if .Values.tls.secret }}
- name: root
  secret: {secretName: {{ quote .Values.tls.rootSecret }}, defaultMode: 288}
{{- end }}
{{- with .Values.backup.keySecret }}
- name: backup-key
  secret: {secretName: {{ quote . }}, defaultMode: 288}
{{- end }}
{{- end }}

{{/*
The pod template of a job. Takes a dictionary of `root` and `component`, which also names the
script, and optionally `env`, `args`, `command` in place of the script, and a `claim` for /backups.
*/}}
{{- define "flotilla.jobPod" -}}
{{- $root := .root -}}
metadata:
  labels:
    {{- include "flotilla.selector" (list $root .component) | nindent 4 }}
spec:
  restartPolicy: Never
  {{- include "flotilla.pod" $root | nindent 2 }}
  containers:
    - name: {{ .component }}
      {{- include "flotilla.container" $root | nindent 6 }}
      {{- if .command }}
      command: {{ toJson .command }}
      {{- else }}
      {{- include "flotilla.command" (list $root .component) | nindent 6 }}
      {{- end }}
      {{- with .args }}
      args: {{ toJson . }}
      {{- end }}
      resources: {{ toJson $root.Values.jobResources }}
      env:
        - {name: KVCTL_ENDPOINTS, value: {{ include "flotilla.endpoints" $root | quote }}}
        {{- range $name, $value := .env }}
        - {name: {{ $name }}, value: {{ toString $value | quote }}}
        {{- end }}
        {{- include "flotilla.clientEnv" $root | nindent 8 }}
      volumeMounts:
        {{- include "flotilla.clientMounts" $root | nindent 8 }}
        {{- if .claim }}
        - {name: backups, mountPath: /backups}
        {{- end }}
  volumes:
    {{- include "flotilla.clientVolumes" $root | nindent 4 }}
    {{- with .claim }}
    - name: backups
      persistentVolumeClaim: {claimName: {{ quote . }}}
    {{- end }}
{{- end }}

{{/* A backup location as kvctl takes it. */}}
{{- define "flotilla.location" -}}
{{ if not (hasPrefix "s3://" .) }}/backups/{{ end }}{{ . }}
{{- end }}
