{{- if not .Values.join.existingSecret }}
# Created empty. The node that creates the cluster writes the join token here. Like the volumes, it is kept on uninstall.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "tollgate.joinSecret" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
{{- end }}
{{- if not .Values.admin.existingSecret }}
{{- $name := include "tollgate.adminSecret" . }}
{{- $kept := dig "data" "token" "" (lookup "v1" "Secret" .Release.Namespace $name | default dict) }}
---
# Created empty, so that every render is the same. The first node writes the admin token here.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
type: Opaque
{{- with $kept }}
# Helm would otherwise remove a token that an older chart generated.
data:
  token: {{ . }}
{{- end }}
{{- end }}
