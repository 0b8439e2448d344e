import { valueAt } from '../../lib/config/merge.js';

/** Keys in files of the existing KMS that have no effect here, each with what holds instead. */
const NOTICES: Readonly<Record<string, string>> = {
  default: 'the existing KMS does not read this table either',
  limits: 'the limits are those of docs/reference/kms-configuration.md',
  'rpc.limits': 'the limits are those of docs/reference/kms-configuration.md',
  'rpc.workers': 'threads are started as they are needed',
  'rpc.keep_alive': 'connections are closed when they are not used',
  'core.subject_postfix': 'names in certificates are those that were asked for',
  'core.pccs_url': 'core.attestation.urls.pccs is asked for collateral',
  'core.admin_token_hash': 'core.admin.auth_token_hash protects the admin port',
  'core.onboard.quote_enabled': 'Bootstrap always makes evidence',
};

/** One text for each key of a configuration that has no effect. */
export function keysWithoutEffect(config: unknown): readonly string[] {
  return Object.entries(NOTICES).flatMap(([key, notice]) =>
    valueAt(config, key) !== undefined ? [`${key}; ${notice}`] : [],
  );
}
