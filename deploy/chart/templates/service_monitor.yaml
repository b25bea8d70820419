{{- if .Values.serviceMonitor.create }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "tollgate.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "tollgate.selector" . | nindent 6 }}
      app.kubernetes.io/component: admin
  endpoints:
  - port: admin
    path: /metrics
    interval: {{ .Values.serviceMonitor.interval }}
    {{- with .Values.admin.tlsSecret }}
    scheme: https
    tlsConfig:
      serverName: localhost
      ca:
        secret:
          name: {{ . }}
          key: ca.crt
    {{- end }}
    authorization:
      credentials:
        name: {{ include "tollgate.adminSecret" . }}
        key: token
{{- end }}
