/** The gates, and the demand for AMD's revocation list, of a configuration that sets none of them. */
export const DEFAULT_GATES = {
  sevSnpKeyRelease: false,
  nitroEnclaveKeyRelease: true,
  nitroTpmKeyRelease: false,
  gcpTdxKeyRelease: true,
  gcpProjects: null,
  requireSnpRevocationList: false,
} as const;
