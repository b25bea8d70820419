{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "tollgate.serviceAccount" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
---
# Access to the token Secrets, and to the StatefulSets, from which a terminating pod learns that it was scaled down.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "tollgate.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [secrets]
  resourceNames:
  - {{ include "tollgate.joinSecret" . | quote }}
  {{- if or (not .Values.admin.existingSecret) .Values.admin.watchSecret }}
  - {{ include "tollgate.adminSecret" . | quote }}
  {{- end }}
  verbs: [get, patch]
- apiGroups: [apps]
  resources: [statefulsets]
  resourceNames: [{{ include "tollgate.fullname" . | quote }}, "{{ include "tollgate.fullname" . }}-serving"]
  verbs: [get]
{{- if .Values.service.perGateway }}
- apiGroups: [""]
  resources: [services]
  verbs: [create, patch, delete]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "tollgate.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "tollgate.fullname" . }}
subjects:
- kind: ServiceAccount
  name: {{ include "tollgate.serviceAccount" . }}
  namespace: {{ .Release.Namespace }}
{{- if .Values.rbac.create }}
{{- $name := printf "%s-%s" .Release.Namespace (include "tollgate.fullname" .) }}
---
# The minimum permissions to watch the supported kinds and update their status.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
rules:
- apiGroups: [aigateway.envoyproxy.io]
  resources: [aigatewayroutes, aiservicebackends, backendsecuritypolicies, gatewayconfigs, mcproutes, quotapolicies]
  verbs: [list, watch]
- apiGroups: [aigateway.envoyproxy.io]
  resources:
  - aigatewayroutes/status
  - aiservicebackends/status
  - backendsecuritypolicies/status
  - gatewayconfigs/status
  - mcproutes/status
  - quotapolicies/status
  verbs: [patch]
- apiGroups: [tollgate.dev]
  resources: [consumers, teams, budgets, capacities, guardrails, contentlogs, responsecaches, pricelists, billingaccounts, billmappings, signins, admintokens]
  verbs: [list, watch]
- apiGroups: [tollgate.dev]
  resources: [consumers/status, teams/status, budgets/status, capacities/status, guardrails/status, contentlogs/status, responsecaches/status, pricelists/status, billingaccounts/status, billmappings/status, signins/status, admintokens/status]
  verbs: [patch]
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses, gateways, httproutes, backendtlspolicies, referencegrants]
  verbs: [list, watch]
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses/status, gateways/status, httproutes/status, backendtlspolicies/status]
  verbs: [patch]
- apiGroups: [gateway.envoyproxy.io]
  resources: [backends, backendtrafficpolicies, clienttrafficpolicies, envoyextensionpolicies, envoyproxies, securitypolicies]
  verbs: [list, watch]
- apiGroups: [gateway.envoyproxy.io]
  resources: [backends/status, backendtrafficpolicies/status, clienttrafficpolicies/status, envoyextensionpolicies/status, securitypolicies/status]
  verbs: [patch]
- apiGroups: [inference.networking.k8s.io]
  resources: [inferencepools]
  verbs: [list, watch]
- apiGroups: [inference.networking.k8s.io]
  resources: [inferencepools/status]
  verbs: [patch]
- apiGroups: [llm-d.ai]
  resources: [inferenceobjectives]
  verbs: [list, watch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch]
- apiGroups: [""]
  resources: [configmaps, namespaces, services{{ if .Values.rbac.pods }}, pods{{ end }}{{ if .Values.rbac.secrets }}, secrets{{ end }}]
  verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ include "tollgate.serviceAccount" . }}
  namespace: {{ .Release.Namespace }}
{{- end }}
