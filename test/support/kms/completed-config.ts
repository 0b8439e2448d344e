import { type KmsConfig, parseKmsConfig } from '../../../src/kms/config/kms-config.ts';
import { mergeDocuments, valueAt } from '../../../src/lib/config/merge.ts';

const REQUIRED = {
  admin: { auth_token_hash: 'ab'.repeat(32) },
  auth_api: { webhook: { url: 'http://127.0.0.1:1' } },
};

/** As `parseKmsConfig`, for a test of other settings: a policy and an admin port are added where `value` has none. */
export function completedConfig(value: unknown, source = 'kms.toml', environment = {}): KmsConfig {
  const missing = Object.entries(REQUIRED).filter(([key]) => valueAt(value, `core.${key}`) === undefined);
  return parseKmsConfig(mergeDocuments({ core: Object.fromEntries(missing) }, value), source, environment);
}

/** `core.attestation` of a KMS that gets simulated roots as an override, and so never reads these files. */
export const NAMED_ROOTS = {
  insecure_allow_external_trust_anchors: true,
  root_ca: { tdx: 'simulated.pem', aws_nitro_enclave: 'simulated.pem' },
};
