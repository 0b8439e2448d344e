import type { RemovedSetting } from '../../lib/config/unsupported.ts';

/** The KMS refuses these settings by name. CHANGELOG.md has the same steps. */
export const REMOVED_KMS_SETTINGS: readonly RemovedSetting[] = [
  { key: 'core.profile', step: 'remove it: every default is the safe one' },
  { key: 'core.accept', step: 'remove it, and the KMS names each setting that you then need' },
  { key: 'core.auth_api.chain.insecure_allow_http', step: 'set core.auth_api.insecure_allow_http in its place' },
  { key: 'core.auth_api.file.grace_period', step: 'remove it: a policy file that cannot be read allows nothing' },
  { key: 'core.handover', value: 'policy', step: 'remove it, or write "insecure-always" for unattended joins' },
  {
    key: 'core.enforce_self_authorization',
    value: false,
    step: 'remove it, or write core.insecure_skip_self_authorization = true',
  },
  { key: 'core.auth_api.dev.insecure_allow_vendor_roots', step: 'remove it, and give real machines a policy file' },
  {
    key: 'core.gcp_tdx_key_release',
    step: 'remove it, and list in core.gcp_projects the Google Cloud projects whose machines get keys, if any',
  },
  {
    key: 'core.audit.directory',
    value: '',
    step: 'name a folder, or set core.audit.insecure_no_disk = true to keep the records only in the log of the process',
  },
];
