import { z } from 'zod';
import { hexTextOrBlank } from '../../lib/config/values.js';

/** `default.core.provisioning` of the agent. */
export const provisioningTable = z.strictObject({
  /**
   * How an instance gets its keys when its compose file names a KMS. `file` reads `keys_file`, `kms` asks the KMS,
   * `auto` decides by who writes that file (src/guest-agent/provisioning/key-source.ts).
   */
  source: z.enum(['auto', 'file', 'kms']).default('auto'),
  /** Replaces `kms_urls` of the system configuration when not empty. */
  kms_urls: z
    .array(z.url({ protocol: /^https$/ }))
    .max(16)
    .default([]),
  /** Root CA SPKI the KMS must have; "" for the pin in the compose file. */
  key_provider_id: hexTextOrBlank().default(''),
  /** Application id sent to the KMS where no measurement contains it (Nitro Enclaves); "" for none. */
  app_id: hexTextOrBlank(20).default(''),
  /** False to keep the keys in memory only, true to write them to `keys_file`. */
  write_keys_file: z.boolean().default(false),
  /** Take keys from any KMS that the host names. */
  insecure_allow_unpinned_kms: z.boolean().default(false),
  /** Accept a KMS whose certificate carries no attestation. */
  insecure_allow_unattested_kms: z.boolean().default(false),
  /** Bind every connection to the KMS to evidence of both ends. */
  bind_session: z.boolean().default(false),
});
