/** Platforms that make evidence, by their names on the wire (notes/attestation.md section 1.0). */
export type TeeVariant =
  | 'dstack-tdx'
  | 'dstack-gcp-tdx'
  | 'dstack-nitro-enclave'
  | 'dstack-amd-sev-snp'
  | 'dstack-aws-nitro-tpm';

/** Product names of the platforms, for error texts. */
export const PLATFORM_NAMES: Readonly<Record<TeeVariant, string>> = {
  'dstack-tdx': 'Intel TDX',
  'dstack-gcp-tdx': 'Intel TDX on GCP',
  'dstack-nitro-enclave': 'AWS Nitro Enclave',
  'dstack-amd-sev-snp': 'AMD SEV-SNP',
  'dstack-aws-nitro-tpm': 'AWS NitroTPM',
};

/** The same platforms as owners name them: in policy entries, in expect files and after `--platform`. */
export const PLATFORMS = ['tdx', 'gcp-tdx', 'sev-snp', 'nitro', 'nitro-tpm'] as const;
export type Platform = (typeof PLATFORMS)[number];

const PLATFORM_OF: Readonly<Record<TeeVariant, Platform>> = {
  'dstack-tdx': 'tdx',
  'dstack-gcp-tdx': 'gcp-tdx',
  'dstack-nitro-enclave': 'nitro',
  'dstack-amd-sev-snp': 'sev-snp',
  'dstack-aws-nitro-tpm': 'nitro-tpm',
};

export function platformOf(variant: TeeVariant): Platform {
  return PLATFORM_OF[variant];
}
