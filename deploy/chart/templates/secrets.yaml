{{- if not .Values.join.existingSecret }}
# Created empty. The node that creates the cluster writes the join token here. Like the volumes, it is kept on uninstall.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "tollgate.joinSecret" . }}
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
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
type: Opaque
data:
  token: {{ $kept | default (randAlphaNum 43 | b64enc) }}
{{- end }}
