/** The gates of a configuration that sets none of them. Evidence that tests make by hand has no revocation list of AMD's. */
export const DEFAULT_GATES = {
  sevSnpKeyRelease: false,
  nitroEnclaveKeyRelease: true,
  nitroTpmKeyRelease: false,
  gcpProjects: [],
  requireSnpRevocationList: false,
} as const;

/** The rules for proofs of such a configuration. */
export const DEFAULT_PROOF_RULES = { insecureKeysWithoutProof: false, clock: (): number => Date.now() / 1000 };
