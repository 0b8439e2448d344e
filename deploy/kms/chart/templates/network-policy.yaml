{{- if (.Values.networkPolicy).enabled }}
{{- $policy := .Values.networkPolicy }}
{{- if and (.Values.podMonitor).enabled (not $policy.monitors) }}
{{- fail "podMonitor with networkPolicy needs networkPolicy.monitors: the pods of Prometheus" }}
{{- end }}
{{- if and $policy.administrators (not .Values.adminPort) }}
{{- fail "networkPolicy.administrators needs adminPort" }}
{{- end }}
{{- if eq (int .Values.healthPort) (int .Values.containerPort) }}
{{- fail "healthPort must differ from containerPort, because networkPolicy opens it to everybody" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "dstack-kms.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dstack-kms.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "dstack-kms.selector" . | nindent 6 }}
  # Not Egress: kms.toml names the policy service, collateral and other KMSs by DNS names, which no rule can match.
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: {{ .Values.containerPort }} }]
      from:
        # New pods join the others.
        - podSelector:
            matchLabels: {{- include "dstack-kms.selector" . | nindent 14 }}
        {{- range concat ($policy.clients | default list) ($policy.monitors | default list) }}
        - {{ toJson . }}
        {{- end }}
    {{- with .Values.healthPort }}
    - ports: [{ port: {{ . }} }]
    {{- end }}
    {{- /* A rule with an empty list would admit everybody. */}}
    {{- with $policy.administrators }}
    - ports: [{ port: {{ $.Values.adminPort }} }]
      from: {{ toJson . }}
    {{- end }}
{{- end }}
