{{- $name := include "flotilla.name" . }}
{{- $domain := include "flotilla.domain" . }}
{{- $tls := .Values.tls }}
{{- /* The kubelet has no client certificate, so it may have to probe the plaintext port. */}}
{{- $closed := and $tls.secret $tls.requireClientCertificate }}
{{- $probe := ternary "port: probes" (printf "port: http, scheme: %s" (ternary "HTTP" "HTTPS" (empty $tls.secret))) (not (empty $closed)) }}
{{- $alive := ternary "/healthz" "/livez" (empty $closed) }}
# What depends on the number of nodes is outside the pod template, so scaling restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "flotilla.labels" (list . "node") | nindent 4 }}
data:
  replicas: {{ int .Values.replicas | quote }}
  endpoints: {{ include "flotilla.endpoints" . | quote }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "flotilla.labels" (list . "node") | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ int .Values.replicas }}
  # No node is ready before a majority runs.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "flotilla.selector" (list . "node") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "flotilla.selector" (list . "node") | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "flotilla.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq .Values.spread.zones "required") }}
          labelSelector:
            matchLabels:
              {{- include "flotilla.selector" (list . "node") | nindent 14 }}
      {{- $hosts := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "flotilla.selector" (list . "node") | fromYaml)) }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread.hosts "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $hosts }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {{ toJson $hosts }}}
          {{- end }}
      containers:
        - name: kvd
          {{- include "flotilla.container" . | nindent 10 }}
          {{- include "flotilla.command" (list . "node") | nindent 10 }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Empty unless the API server copies the host's zone to the pod.
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: REPLICAS
              valueFrom: {configMapKeyRef: {name: {{ $name }}-members, key: replicas}}
            - name: FLOTILLA_JOIN
              valueFrom: {configMapKeyRef: {name: {{ $name }}-members, key: endpoints}}
            - {name: KVCTL_ENDPOINTS, value: "$(FLOTILLA_JOIN)"}
            - {name: BOOTSTRAP_HOST, value: "{{ $name }}-bootstrap.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}"}
            - {name: FLOTILLA_DATA_DIR, value: /var/lib/flotilla/data}
            - {name: FLOTILLA_LISTEN, value: ":7101"}
            - {name: FLOTILLA_HTTP_LISTEN, value: ":7201"}
            - {name: FLOTILLA_ADVERTISE, value: "$(POD).{{ $domain }}:7101"}
            {{- if or .Values.etcd.enabled $closed }}
            - {name: FLOTILLA_ETCD_LISTEN, value: "{{ if not .Values.etcd.enabled }}127.0.0.1{{ end }}:2379"}
            - {name: FLOTILLA_ETCD_METRICS_LISTEN, value: ":2381"}
            - {name: FLOTILLA_ETCD_NAME, value: "$(POD)"}
            {{- end }}
            {{- if .Values.etcd.enabled }}
            - {name: FLOTILLA_ETCD_ADVERTISE, value: "$(POD).{{ $domain }}:2379"}
            {{- end }}
            {{- if $tls.secret }}
            - {name: FLOTILLA_TLS_CA, value: /etc/flotilla/node/ca.crt}
            - {name: FLOTILLA_TLS_CERT, value: /etc/flotilla/node/tls.crt}
            - {name: FLOTILLA_TLS_KEY, value: /etc/flotilla/node/tls.key}
            - {name: FLOTILLA_TLS_NODE_NAME, value: {{ join "," $tls.nodeNames | quote }}}
            {{- end }}
            {{- if $closed }}
            - {name: FLOTILLA_TLS_CLIENT_AUTH, value: require}
            {{- end }}
            {{- with $tls.revocationList }}
            - {name: FLOTILLA_TLS_CRL, value: "/etc/flotilla/node/{{ . }}"}
            {{- end }}
            {{- if .Values.backup.keySecret }}
            - {name: FLOTILLA_BACKUP_KEY_FILE, value: /etc/flotilla/backup/backup.key}
            {{- end }}
            {{- range $option, $value := .Values.options }}
            {{- /* A number from a values file is a float, which would print as 1e+06. */}}
            - {name: FLOTILLA_{{ upper $option }}, value: {{ ternary (int64 $value) $value (kindIs "float64" $value) | toString | quote }}}
            {{- end }}
            {{- include "flotilla.clientEnv" . | nindent 12 }}
          ports:
            - {name: grpc, containerPort: 7101}
            - {name: http, containerPort: 7201}
            {{- if .Values.etcd.enabled }}
            - {name: etcd, containerPort: 2379}
            {{- end }}
            {{- if or .Values.etcd.enabled $closed }}
            - {name: probes, containerPort: 2381}
            {{- end }}
          startupProbe:
            httpGet: {path: {{ $alive }}, {{ $probe }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: {{ div (int .Values.startSeconds) 2 }}
          # It does not depend on a quorum, which a restart would not bring back.
          livenessProbe:
            httpGet: {path: {{ $alive }}, {{ $probe }}}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /readyz, {{ $probe }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/flotilla}
            {{- if $tls.secret }}
            - {name: node, mountPath: /etc/flotilla/node, readOnly: true}
            {{- end }}
            {{- include "flotilla.clientMounts" . | nindent 12 }}
      volumes:
        {{- with $tls.secret }}
        - name: node
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- include "flotilla.clientVolumes" . | nindent 8 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
{{- if gt (int .Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "flotilla.labels" (list . "node") | nindent 4 }}
spec:
  maxUnavailable: {{ int .Values.disruptionBudget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "flotilla.selector" (list . "node") | nindent 6 }}
{{- end }}
