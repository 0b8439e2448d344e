// Outside src/simulator, so that `dstack verifier --dev` finds the roots without bringing the simulator into its image.

/** Key of a `root_ca` table → file name of its development root. */
export const DEVELOPMENT_ROOT_FILES = {
  tdx: 'tdx-root.pem',
  aws_nitro_enclave: 'nitro-enclave-root.pem',
  // AWS has one root for both platforms.
  aws_nitro_tpm: 'nitro-enclave-root.pem',
  gcp_tpm: 'gcp-tpm-root.pem',
  sev_snp_genoa: 'sev-snp-genoa-root.pem',
  sev_snp_milan: 'sev-snp-milan-root.pem',
  sev_snp_turin: 'sev-snp-turin-root.pem',
} as const;
