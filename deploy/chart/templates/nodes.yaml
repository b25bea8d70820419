# The main nodes, which can vote. Each has a stable name and a persistent volume.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "tollgate.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tollgate.labels" . | nindent 4 }}
    app.kubernetes.io/component: node
spec:
  serviceName: {{ include "tollgate.peers" . }}
  replicas: {{ .Values.replicas }}
  # Pods start in parallel. A rolling update replaces one pod at a time and waits until it is ready.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 5
  persistentVolumeClaimRetentionPolicy:
    whenScaled: {{ .Values.storage.whenScaled }}
    whenDeleted: {{ .Values.storage.whenDeleted }}
  selector:
    matchLabels:
      {{- include "tollgate.selector" . | nindent 6 }}
      app.kubernetes.io/component: node
  template:
    {{- include "tollgate.pod" (dict "root" . "component" "node" "resources" .Values.resources) | nindent 4 }}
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
          storage: {{ .Values.storage.size }}
