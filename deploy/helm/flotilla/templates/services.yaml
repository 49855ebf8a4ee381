{{- $name := include "flotilla.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "flotilla.labels" (list . "client") | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "flotilla.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: grpc, port: 7101, targetPort: grpc}
    {{- if .Values.etcd.enabled }}
    - {name: etcd, port: 2379, targetPort: etcd}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "flotilla.labels" (list . "node") | nindent 4 }}
spec:
  clusterIP: None
  # The nodes have to find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "flotilla.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: grpc, port: 7101, targetPort: grpc}
    - {name: http, port: 7201, targetPort: http}
    {{- if .Values.etcd.enabled }}
    - {name: etcd, port: 2379, targetPort: etcd}
    - {name: probes, port: 2381, targetPort: probes}
    {{- end }}
