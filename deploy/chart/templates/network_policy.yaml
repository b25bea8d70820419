{{- if .Values.networkPolicy.create }}
# Restricts ingress only. Egress is unrestricted because providers can have any address.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "tollgate.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "tollgate.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - ports:
    - port: clients
    {{- range .Values.service.ports }}
    {{- with .targetPort }}
    - port: {{ . }}
    {{- end }}
    {{- end }}
    {{- /* They are listed, because not every network plugin supports `endPort`. */}}
    {{- range compact (splitList " " (include "tollgate.gatewayPorts" .)) }}
    - port: {{ . }}
    {{- end }}
    {{- with .Values.networkPolicy.clients }}
    from:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  - ports:
    - port: admin
    {{- with .Values.networkPolicy.admin }}
    from:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  # Traffic between nodes.
  - ports:
    - port: cluster
    - port: gossip
      protocol: UDP
    from:
    - podSelector:
        matchLabels:
          {{- include "tollgate.selector" . | nindent 10 }}
    {{- range .Values.networkPolicy.peerRanges }}
    - ipBlock:
        cidr: {{ . | quote }}
    {{- end }}
{{- end }}
