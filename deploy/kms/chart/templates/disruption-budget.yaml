apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "dstack-kms.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dstack-kms.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "dstack-kms.selector" . | nindent 6 }}
  # A pod that waits for its keys must not block the draining of a node.
  unhealthyPodEvictionPolicy: AlwaysAllow
