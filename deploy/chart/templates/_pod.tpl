{{/*
The pod template of both StatefulSets. Arguments: root (the chart context), component, resources.
*/}}
{{- define "tollgate.pod" -}}
{{- $root := .root -}}
{{- $values := $root.Values -}}
{{- /* With `--reuse-values`, values that an older chart lacked are missing. */ -}}
{{- $join := $values.join -}}
{{- $suffix := ternary (printf ".%s" $values.clusterName) "" (not (empty $values.clusterName)) -}}
{{- $wrappingSecret := dig "existingSecret" "" ($values.wrappingKey | default dict) -}}
{{- $hasTokenVariable := and (not $values.admin.watchSecret) (or $values.admin.existingSecret (include "tollgate.keepsTokenVariable" $root)) -}}
{{- /* With a wrapping key, the copy of the admin token is kept off the volume. */ -}}
{{- $keepsTokenInMemory := and $wrappingSecret (not $hasTokenVariable) -}}
{{- $any := ternary "[::]" "0.0.0.0" $values.ipv6 -}}
metadata:
  labels:
    {{- include "tollgate.selector" $root | nindent 4 }}
    app.kubernetes.io/component: {{ .component }}
    {{- with $values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with $values.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  serviceAccountName: {{ include "tollgate.serviceAccount" $root }}
  {{- with $values.image.pullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  # Both waits, plus 30 s to report usage, transfer leadership and close the Raft log.
  terminationGracePeriodSeconds: {{ add $values.endpointGraceSeconds $values.drainSeconds 30 }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile:
      type: RuntimeDefault
    # Lets the non-root user bind Gateway listener ports below 1024, such as 80.
    sysctls:
    - name: net.ipv4.ip_unprivileged_port_start
      value: "0"
  containers:
  - name: tollgate
    image: {{ printf "%s:%s" $values.image.repository (default $root.Chart.AppVersion $values.image.tag) | quote }}
    imagePullPolicy: {{ $values.image.pullPolicy }}
    args:
    - run
    - --data=/data
    - --node=$(POD_NAME){{ $suffix }}
    - --pod=$(POD_NAME)
    - --listen={{ $any }}:1975
    - --admin={{ $any }}:1064
    - --cluster={{ ternary "[$(POD_IP)]" "$(POD_IP)" $values.ipv6 }}:1976
    - --join={{ include "tollgate.peers" $root }}:1976
    {{- range $join.peers }}
    - --join={{ . }}
    {{- end }}
    {{- with $join.advertise }}
    - --advertise={{ . }}
    {{- end }}
    - --join-secret={{ include "tollgate.joinSecret" $root }}
    {{- if dig "bootstrap" true $join }}
    - --founder={{ include "tollgate.fullname" $root }}-0{{ $suffix }}
    {{- end }}
    {{- if or (not $values.admin.existingSecret) $values.admin.watchSecret }}
    - --admin-token-secret={{ include "tollgate.adminSecret" $root }}
    {{- end }}
    {{- if $keepsTokenInMemory }}
    - --admin-token-file=/run/tollgate/admin-token
    {{- end }}
    {{- if $values.admin.tlsSecret }}
    - --admin-tls-cert=/admin-tls/tls.crt
    - --admin-tls-key=/admin-tls/tls.key
    {{- end }}
    - --gateway-ports
    - --kubernetes=on
    {{- with $values.clusterName }}
    - --kubernetes-cluster={{ . }}
    {{- end }}
    {{- with $values.platformNamespaces }}
    - --platform-namespaces={{ join "," . }}
    {{- end }}
    - --gateway-service={{ $root.Release.Namespace }}/{{ include "tollgate.fullname" $root }}
    {{- with include "tollgate.gatewayPorts" $root }}
    - --service-per-gateway={{ first (splitList " " .) }}-{{ last (splitList " " .) }}
    - --gateway-service-type={{ $values.service.type }}
    {{- range $name, $value := $values.service.annotations }}
    - {{ printf "--gateway-service-annotation=%s=%s" $name (replace "$" "$$" $value) | quote }}
    {{- end }}
    {{- end }}
    - --controller-name={{ $values.controllerName }}
    - --voters={{ $values.voters }}
    {{- if eq $.component "serving" }}
    - --learner
    {{- end }}
    - --drain-timeout={{ $values.drainSeconds }}
    {{- with $values.region }}
    - --region={{ . }}
    {{- end }}
    {{- with $values.zone }}
    - --zone={{ . }}
    {{- end }}
    {{- with $values.extraArgs }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    env:
    - name: POD_NAME
      valueFrom:
        fieldRef:
          fieldPath: metadata.name
    - name: POD_IP
      valueFrom:
        fieldRef:
          fieldPath: status.podIP
    {{- if $hasTokenVariable }}
    - name: TOLLGATE_ADMIN_TOKEN
      valueFrom:
        secretKeyRef:
          name: {{ include "tollgate.adminSecret" $root }}
          key: token
    {{- else }}
    - name: TOLLGATE_ADMIN_TOKEN_FILE
      value: {{ if $keepsTokenInMemory }}/run/tollgate{{ else }}/data{{ end }}/admin-token
    {{- end }}
    {{- with $wrappingSecret }}
    - name: TOLLGATE_WRAPPING_KEY
      valueFrom:
        secretKeyRef:
          name: {{ . }}
          key: key
    - name: TOLLGATE_PREVIOUS_WRAPPING_KEY
      valueFrom:
        secretKeyRef:
          name: {{ . }}
          key: previous-key
          optional: true
    {{- end }}
    {{- if $values.admin.tlsSecret }}
    - name: TOLLGATE_ADMIN
      value: https://localhost:1064
    - name: TOLLGATE_ADMIN_CA
      value: /admin-tls/ca.crt
    {{- end }}
    {{- with $values.extraEnv }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    ports:
    - name: clients
      containerPort: 1975
    - name: cluster
      containerPort: 1976
    - name: gossip
      containerPort: 1976
      protocol: UDP
    - name: admin
      containerPort: 1064
    # A joining node can be slow to open its admin port. The other probes start after this one succeeds.
    startupProbe:
      httpGet:
        path: /healthz
        port: admin
      periodSeconds: 2
      failureThreshold: 300
    livenessProbe:
      httpGet:
        path: /healthz
        port: admin
      periodSeconds: 10
      timeoutSeconds: 5
      failureThreshold: 6
    readinessProbe:
      httpGet:
        path: /readyz
        port: admin
      periodSeconds: 2
      failureThreshold: 2
    lifecycle:
      preStop:
        sleep:
          seconds: {{ $values.endpointGraceSeconds }}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities:
        drop:
        - ALL
    resources:
      {{- toYaml .resources | nindent 6 }}
    volumeMounts:
    - name: data
      mountPath: /data
    {{- if $values.admin.tlsSecret }}
    - name: admin-tls
      mountPath: /admin-tls
      readOnly: true
    {{- end }}
    {{- if $keepsTokenInMemory }}
    - name: admin-token
      mountPath: /run/tollgate
    {{- end }}
  {{- if or $values.admin.tlsSecret $keepsTokenInMemory }}
  volumes:
  {{- with $values.admin.tlsSecret }}
  - name: admin-tls
    secret:
      secretName: {{ . }}
  {{- end }}
  {{- if $keepsTokenInMemory }}
  - name: admin-token
    emptyDir:
      medium: Memory
      sizeLimit: 1Mi
  {{- end }}
  {{- end }}
  {{- with $values.topologySpread }}
  topologySpreadConstraints:
  {{- range . }}
  - {{ toYaml . | nindent 4 | trim }}
    labelSelector:
      matchLabels:
        {{- include "tollgate.selector" $root | nindent 8 }}
        app.kubernetes.io/component: {{ $.component }}
  {{- end }}
  {{- end }}
  {{- with $values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.affinity }}
  affinity:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{/*
Not empty if the installed pods have the admin token in a variable, as older charts gave it to them. A new release's
pods cannot, because its Secret is empty until the first node has started.
*/}}
{{- define "tollgate.keepsTokenVariable" -}}
{{- $secret := include "tollgate.adminSecret" . -}}
{{- if dig "data" "token" "" (lookup "v1" "Secret" .Release.Namespace $secret | default dict) -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "tollgate.fullname" .) | default dict -}}
{{- range dig "spec" "template" "spec" "containers" list $installed -}}
{{- range .env -}}
{{- if and (eq .name "TOLLGATE_ADMIN_TOKEN") (eq (dig "valueFrom" "secretKeyRef" "name" "" .) $secret) }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}
