{{/* What a simulated machine claims to run. Nothing compares it with the pod. */}}
{{- define "compose" -}}
{{ dict "manifest_version" 2 "name" . "runner" "docker-compose" "key_provider" "kms" | toJson }}
{{- end }}

{{- define "appId" -}}
{{ include "compose" . | sha256sum | trunc 40 }}
{{- end }}

{{- define "restricted" -}}
{ allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
{{- end }}
