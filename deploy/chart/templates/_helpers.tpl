
{{/* The node ports behind the Gateways' own Services, separated by spaces. `--reuse-values` can leave out the range. */}}
{{- define "tollgate.gatewayPorts" -}}
{{- if .Values.service.perGateway -}}
{{- $first := int (dig "gatewayPorts" "first" 20000 .Values.service) -}}
{{- seq $first (int (add $first (dig "gatewayPorts" "count" 256 .Values.service) -1)) -}}
{{- end -}}
{{- end }}
