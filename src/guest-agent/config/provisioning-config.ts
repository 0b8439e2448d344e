import { z } from 'zod';
import { hexTextOrBlank } from '../../lib/config/values.js';

/**
 * How an instance gets its keys when its compose file names a KMS. `file` reads `keys_file`, `kms` asks the KMS, `auto`
 * decides by who writes that file (src/guest-agent/provisioning/key-source.ts).
 */
export type ProvisioningSource = 'auto' | 'file' | 'kms';

export interface ProvisioningConfig {
  readonly source: ProvisioningSource;
  /** Replaces `kms_urls` of the system configuration when not empty. */
  readonly kmsUrls: readonly string[];
  /** Root CA SPKI the KMS must have, hex; "" for the pin in the compose file. */
  readonly keyProviderId: string;
  /** Take keys from any KMS that the host names. */
  readonly insecureAllowUnpinnedKms: boolean;
  /** Application id sent to the KMS where no measurement contains it (Nitro Enclaves), hex; "" for none. */
  readonly appId: string;
  /** Keep the keys in memory only (default), or write them to `keys_file`. */
  readonly writeKeysFile: boolean;
  /** Accept a KMS whose certificate carries no attestation. */
  readonly insecureAllowUnattestedKms: boolean;
  /** Bind every connection to the KMS to evidence of both ends. */
  readonly bindSession: boolean;
}

/** `default.core.provisioning` of the agent. */
export const provisioningTable = z.strictObject({
  source: z.enum(['auto', 'file', 'kms']).default('auto'),
  kms_urls: z
    .array(z.url({ protocol: /^https$/ }))
    .max(16)
    .default([]),
  key_provider_id: hexTextOrBlank().default(''),
  app_id: hexTextOrBlank(20).default(''),
  write_keys_file: z.boolean().default(false),
  insecure_allow_unpinned_kms: z.boolean().default(false),
  insecure_allow_unattested_kms: z.boolean().default(false),
  bind_session: z.boolean().default(false),
});

export function provisioningOf(raw: z.infer<typeof provisioningTable>): ProvisioningConfig {
  return {
    source: raw.source,
    kmsUrls: raw.kms_urls,
    keyProviderId: raw.key_provider_id,
    appId: raw.app_id,
    writeKeysFile: raw.write_keys_file,
    insecureAllowUnpinnedKms: raw.insecure_allow_unpinned_kms,
    insecureAllowUnattestedKms: raw.insecure_allow_unattested_kms,
    bindSession: raw.bind_session,
  };
}
