apiVersion: v1
kind: Service
metadata:
  name: {{ include "dstack-kms.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dstack-kms.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.externalTrafficPolicy }}
  {{- if eq $.Values.service.type "ClusterIP" }}
  {{- fail "service.externalTrafficPolicy needs service.type NodePort or LoadBalancer" }}
  {{- end }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  selector: {{- include "dstack-kms.selector" . | nindent 4 }}
  ports:
    - name: ra-tls
      port: {{ .Values.service.port }}
      targetPort: ra-tls
---
# Resolves to the ready pods: for new pods, which join one of them, and for gRPC clients that balance by themselves.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dstack-kms.name" . }}-peers
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dstack-kms.labels" . | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- include "dstack-kms.selector" . | nindent 4 }}
  ports:
    - name: ra-tls
      port: {{ .Values.containerPort }}
      targetPort: ra-tls
