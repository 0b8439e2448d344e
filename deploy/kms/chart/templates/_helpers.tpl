{{- define "dstack-kms.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- define "dstack-kms.selector" -}}
app.kubernetes.io/name: dstack-kms
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "dstack-kms.labels" -}}
{{ include "dstack-kms.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}
