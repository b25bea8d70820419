{{- if .Values.serving.enabled }}
# Learner nodes. They are cluster members and must keep their usage records across restarts, so each has a small volume.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "tollgate.fullname" . }}-serving
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
    app.kubernetes.io/component: serving
spec:
  serviceName: {{ include "tollgate.peers" . }}
  {{- if not .Values.serving.autoscaling.enabled }}
  replicas: {{ .Values.serving.replicas }}
  {{- end }}
  podManagementPolicy: Parallel
  minReadySeconds: 5
  # The volume has unreported usage if a pod could not leave the cluster when it was scaled down.
  persistentVolumeClaimRetentionPolicy:
    whenScaled: Retain
    whenDeleted: {{ .Values.storage.whenDeleted }}
  selector:
    matchLabels:
      {{- include "tollgate.selector" . | nindent 6 }}
      app.kubernetes.io/component: serving
  template:
    {{- include "tollgate.pod" (dict "root" . "component" "serving" "resources" .Values.serving.resources) | nindent 4 }}
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      {{- with .Values.storage.className }}
      storageClassName: {{ . }}
      {{- end }}
      resources:
        requests:
          storage: {{ .Values.serving.storage.size }}
{{- if .Values.serving.autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "tollgate.fullname" . }}-serving
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: StatefulSet
    name: {{ include "tollgate.fullname" . }}-serving
  minReplicas: {{ .Values.serving.autoscaling.minReplicas }}
  maxReplicas: {{ .Values.serving.autoscaling.maxReplicas }}
  metrics:
  - type: Resource
    resource:
      name: cpu
      target:
        type: Utilization
        averageUtilization: {{ .Values.serving.autoscaling.targetCPUPercent }}
{{- end }}
{{- end }}
