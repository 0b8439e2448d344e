{{- if (.Values.podMonitor).enabled }}
{{- $name := include "dstack-kms.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (dict) (.Values.podMonitor.labels | default dict) (include "dstack-kms.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "dstack-kms.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: ra-tls
      path: /metrics
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          configMap:
            name: {{ required "podMonitor needs podMonitor.rootCaConfigMap: a ConfigMap with root-ca.crt" .Values.podMonitor.rootCaConfigMap | quote }}
            key: root-ca.crt
      relabelings:
        # The shipped alerts select by "dstack-kms", and compare the replicas of one job.
        - { action: replace, targetLabel: job, replacement: dstack-kms/{{ .Release.Namespace }}/{{ $name }} }
{{- end }}
