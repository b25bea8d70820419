{{- /*
Helm overwrites the CRDs in `crds/` whoever owns them, so those that Envoy AI Gateway also defines are templates.
*/ -}}
{{- $mode := dig "crds" "aiGateway" "auto" .Values.AsMap }}
{{- if ne $mode "never" }}
{{- range $text := .Files.Get "ai-gateway-crds/crds.yaml" | trimPrefix "---\n" | splitList "\n---\n" }}
{{- $crd := fromYaml $text }}
{{- $existing := dict }}
{{- if eq $mode "auto" }}
{{- $existing = lookup $crd.apiVersion $crd.kind "" $crd.metadata.name }}
{{- end }}
{{- $owner := dig "metadata" "annotations" dict $existing }}
{{- $isOwn := and (eq (get $owner "meta.helm.sh/release-name") $.Release.Name) (eq (get $owner "meta.helm.sh/release-namespace") $.Release.Namespace) }}
{{- if or (not $existing) $isOwn }}
{{- /* Deleting a CRD deletes all its objects. */}}
{{- $_ := set $crd.metadata "annotations" (dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false") }}
---
{{ toYaml $crd }}
{{- end }}
{{- end }}
{{- end }}
