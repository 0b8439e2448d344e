import { z } from 'zod';
import { hexTextOrBlank, pathOrBlank } from '../../lib/config/values.ts';

/** Source of the KMS's own evidence. */
export type KmsEvidenceConfig =
  /** A guest agent, as upstream's KMS does; null address: the usual sockets. */
  | { readonly source: 'agent'; readonly address: string | null }
  /** The device of this machine; an enclave is told its application id, 40 hex digits or "" for none. */
  | { readonly source: 'device'; readonly appId: string }
  /** The development platform, from a file of 64 hex digits; `appId` as above, "" for a fixed one. */
  | {
      readonly source: 'development';
      readonly seedFile: string;
      readonly appId: string;
      /** Applications get certificates for the domain of the KMS too. */
      readonly shareDomain?: true;
    };

/** `core.evidence` of the KMS. */
export const kmsEvidenceTable = z
  .strictObject({
    /**
     * `agent` asks a guest agent, and `development` simulates a machine. `device` uses the TEE's device, and reads
     * `.sys-config.json` [like the client](docs/guides/kms-client.md).
     */
    source: z.enum(['agent', 'device', 'development']).default('agent'),
    /**
     * A `unix:`, `http://` or `vsock://` address. `DSTACK_AGENT_ADDRESS` overrides it.
     * @default the usual sockets
     */
    agent_address: z.string().default(''),
    /** For `development`, which needs it: the seed of the simulated hardware. */
    seed_file: pathOrBlank.default(''),
    /**
     * For `development` only: applications get certificates for the KMS's own domain and its `rpc.alt_names`, even if
     * one of them is the host of `identity.issuer`.
     */
    insecure_share_domain: z.boolean().default(false),
    /**
     * The KMS's application id, as 40 hex digits. With `device`, a Nitro Enclave states this id. With `development`,
     * the simulated machine has it.
     */
    app_id: hexTextOrBlank(20).default(''),
  })
  .refine((raw) => raw.source === 'development' || !raw.insecure_share_domain, {
    path: ['insecure_share_domain'],
    error: 'needs core.evidence.source = "development"',
  })
  .refine((raw) => raw.source !== 'development' || raw.seed_file !== '', {
    path: ['seed_file'],
    error: 'needed by core.evidence.source = "development"',
  });

/** @param agentAddress replaces the one of the file; "" for none */
export function kmsEvidenceOf(raw: z.infer<typeof kmsEvidenceTable>, agentAddress: string): KmsEvidenceConfig {
  switch (raw.source) {
    case 'agent':
      return { source: 'agent', address: agentAddress || raw.agent_address || null };
    case 'device':
      return { source: 'device', appId: raw.app_id };
    case 'development':
      return {
        source: 'development',
        seedFile: raw.seed_file,
        ...(raw.insecure_share_domain ? { shareDomain: true } : {}),
        appId: raw.app_id,
      };
  }
}
