// Which table of the page has each setting of the KMS.
import { kmsSchema } from '../../src/kms/config/kms-config.ts';
import type { Page } from './page.ts';
import { settingsParts } from './settings.ts';
import { AMD_KDS, CALLERS_PER_PEER, PCCS } from './shared-defaults.ts';

export const page: Page = {
  path: 'docs/reference/kms-configuration.md',
  parts: settingsParts(kmsSchema, {
    tables: {
      'root keys': {
        under: 'core',
        keys: [
          'cert_dir',
          'keyring_dir',
          'persist',
          'expected_root',
          'join',
          'join_ticket_file',
          'join_token_file',
          'insecure_join_unbound',
          'handover',
          'onboard.public_key_handover',
          'backup',
        ],
      },
      'main listener': { keys: ['rpc', 'core.reserved_names', 'core.metrics'] },
      'other listeners': { under: 'core', keys: ['onboard', 'site_name', 'read_only'] },
      administration: { under: 'core', keys: ['admin'] },
      'audit log': { under: 'core', keys: ['audit'] },
      policy: {
        under: 'core',
        keys: [
          'auth_api',
          'insecure_skip_self_authorization',
          'require_session_binding',
          'insecure_keys_without_proof',
        ],
      },
      chain: { under: 'core.auth_api', keys: ['chain'] },
      platforms: {
        under: 'core',
        keys: [
          'sev_snp_key_release',
          'aws_nitro_tpm_key_release',
          'nitro_enclave_key_release',
          'gcp_projects',
          'image',
        ],
      },
      identities: { under: 'core', keys: ['identity'] },
      'own evidence': { under: 'core', keys: ['attest_rpc_cert', 'evidence', 'evidence_queue'] },
      verification: { under: 'core', keys: ['caller_evidence_max_age', 'attestation'] },
      appraisal: { under: 'core', keys: ['appraisal'] },
      upstream: {
        keys: [
          'rpc.tls',
          'core.enforce_self_authorization',
          'core.admin.tls.mutual',
          'core.read_only.tls.mutual',
          'core.onboard.tls',
          'core.attestation.allowed_collateral_hosts',
        ],
      },
    },
    defaults: {
      'core.attestation.collateral_cache_dir': '`collateral` in `keyring_dir`, else in `cert_dir`',
      'core.attestation.urls.pccs': PCCS,
      'core.attestation.urls.amd_kds': AMD_KDS,
      'core.evidence_queue.max_callers_per_peer': CALLERS_PER_PEER,
    },
  }),
};
