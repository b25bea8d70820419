# Client traffic, sent to all ready nodes. With `service.perGateway`, it owns the Gateways' Services and serves only
# Gateways from files and the admin API.
{{- $isShared := not .Values.service.perGateway }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tollgate.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
  {{- with and $isShared .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ ternary .Values.service.type "ClusterIP" $isShared }}
  selector:
    {{- include "tollgate.selector" . | nindent 4 }}
  ports:
  {{- range .Values.service.ports }}
  - name: {{ .name }}
    port: {{ .port }}
    targetPort: {{ default "clients" .targetPort }}
    {{- with and $isShared .nodePort }}
    nodePort: {{ . }}
    {{- end }}
  {{- end }}
---
# Peer discovery for joining nodes. The name resolves to all pods, including those that are not ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tollgate.peers" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "tollgate.selector" . | nindent 4 }}
  ports:
  - name: cluster
    port: 1976
    targetPort: cluster
  - name: gossip
    port: 1976
    protocol: UDP
    targetPort: gossip
---
# The admin API and metrics.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tollgate.fullname" . }}-admin
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
    app.kubernetes.io/component: admin
spec:
  selector:
    {{- include "tollgate.selector" . | nindent 4 }}
  ports:
  - name: admin
    port: 1064
    targetPort: admin
