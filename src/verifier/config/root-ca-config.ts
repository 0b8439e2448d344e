import { z } from 'zod';
import { DEFAULT_AMD_KDS_URL } from '../../attestation/certificate-fetcher.ts';
import { holdsAmdRoot } from './sev-snp-config.ts';
import { type camelCased, pathValue } from '../../lib/config/values.ts';

/** Certificate files of trust anchors. null keeps the vendor's. */
export type RootFiles = ReturnType<typeof camelCased<z.infer<typeof rootCaTable>>>;

const file = pathValue.nullable().default(null);

/** The `root_ca` table: `core.attestation.root_ca` of the KMS, `default.core.root_ca` of the agent. */
export const rootCaTable = z.strictObject({
  /**
   * A certificate file that replaces Intel's root.
   * @default the vendor's
   */
  tdx: file,
  /**
   * The same for AWS's root of Nitro Enclaves.
   * @default the vendor's
   */
  aws_nitro_enclave: file,
  /**
   * The same for Google's root of vTPMs.
   * @default the vendor's
   */
  gcp_tpm: file,
  /**
   * The same for AMD's root of Milan.
   * @default the vendor's
   */
  sev_snp_milan: file,
  /**
   * The same for AMD's root of Genoa.
   * @default the vendor's
   */
  sev_snp_genoa: file,
  /**
   * The same for AMD's root of Turin.
   * @default the vendor's
   */
  sev_snp_turin: file,
  /**
   * The same for AWS's root of NitroTPMs.
   * @default the vendor's
   */
  aws_nitro_tpm: file,
});

/** True when a vendor's root is replaced, which `insecure_allow_external_trust_anchors` must allow. */
export function replacesRoots(files: z.infer<typeof rootCaTable> | RootFiles): boolean {
  return Object.entries(files).some(([key, path]) => path !== null && !(key.startsWith('sev') && holdsAmdRoot(path)));
}

/** Base address of AMD's key service, `/vcek/v1` included, or blank. */
export const amdKdsUrlOrBlank = z
  .string()
  .trim()
  .refine(
    (text) => text === '' || (URL.canParse(text) && /^https?:$/.test(new URL(text).protocol)),
    'must be an http or https URL',
  );

/** One such address, or several that are tried in order; blank for AMD's own. */
export const amdKdsUrls = z
  .union([amdKdsUrlOrBlank, z.array(amdKdsUrlOrBlank).max(8)])
  .default('')
  .transform((urls) => [urls].flat().map((url) => url || DEFAULT_AMD_KDS_URL));
