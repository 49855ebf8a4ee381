{{/* The rules that the schema cannot state, or cannot explain. This file renders nothing. */}}
{{- $replicas := int .Values.replicas }}
{{- if eq $replicas 2 }}
{{- fail "replicas: two nodes lose their quorum with either one: use 1, or 3 and more" }}
{{- end }}
{{- if and (lt $replicas 3) (gt (int (include "flotilla.installedReplicas" .)) $replicas) }}
{{- fail "replicas: a cluster does not shrink below 3: restore a backup into a new release instead" }}
{{- end }}
{{- with .Values.tls }}
{{- if ne (empty .secret) (empty .rootSecret) }}
{{- fail "tls.secret and tls.rootSecret go together: set both or neither" }}
{{- end }}
{{- if and .revocationList (not .secret) }}
{{- fail "tls.revocationList needs tls.secret" }}
{{- end }}
{{- end }}
{{- if and .Values.backup.schedule (not .Values.backup.location) }}
{{- fail "backup.schedule needs backup.location" }}
{{- end }}
{{- range list .Values.backup.location .Values.restore.location }}
{{- if and . (not (hasPrefix "s3://" .)) (not $.Values.backup.claim) }}
{{- fail (printf "the location %s is a directory, so it needs backup.claim" .) }}
{{- end }}
{{- end }}
{{- range list "advertise" "backup_key_file" "bootstrap_expect" "config" "data_dir" "etcd_advertise" "etcd_listen" "etcd_metrics_listen" "etcd_name" "fork_cluster" "http_listen" "join" "listen" "tls_ca" "tls_cert" "tls_client_auth" "tls_crl" "tls_dir" "tls_key" "tls_node_name" }}
{{- if hasKey $.Values.options . }}
{{- fail (printf "options.%s is reserved for the chart: remove it" .) }}
{{- end }}
{{- end }}
{{- range $label, $_ := include "flotilla.selector" (list . "node") | fromYaml }}
{{- if hasKey $.Values.podLabels $label }}
{{- fail (printf "podLabels: %s is reserved for the chart: remove it" $label) }}
{{- end }}
{{- end }}
