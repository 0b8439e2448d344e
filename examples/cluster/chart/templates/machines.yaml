{{- range $app, $_ := .Values.applications }}
---
# What a real machine gets from its hardware, its OS image and its host.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $app }}-machine
stringData:
  app-compose.json: {{ include "compose" $app | quote }}
  {{- $vm := dict "os_image_hash" (required "set simulation.osImageHash" $.Values.simulation.osImageHash) }}
  sys-config.json: {{ dict "kms_urls" (list $.Values.kms.url) "vm_config" (toJson $vm) | toJson | quote }}
  tdx-root.pem: {{ required "set simulation.tdxRoot" $.Values.simulation.tdxRoot | quote }}
  dstack.toml: |
    internal.address = "unix:/run/dstack/dstack.sock"
    internal-v0.enabled = false
    external.enabled = false
    identity.directory = "/run/dstack/svid"

    [default.core]
    compose_file = "/etc/dstack/app-compose.json"
    sys_config_file = "/etc/dstack/sys-config.json"
    provisioning.source = "kms"
    provisioning.key_provider_id = {{ required "set kms.caPubkey" $.Values.kms.caPubkey | quote }}
    platform = "development"
    simulator.mock_attestation_seed = {{ required "set simulation.seed" $.Values.simulation.seed | quote }}
    insecure_allow_external_trust_anchors = true
    root_ca.tdx = "/etc/dstack/tdx-root.pem"
{{- end }}
