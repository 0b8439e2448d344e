/** Signs certificates and revocation lists. */
export interface CertificateSigner {
  /**
   * Dotted OID of an algorithm without parameters. It is part of the signed bytes, so it must be known before signing.
   */
  readonly algorithmOid: string;
  /** Content of the signature BIT STRING over `tbs`; for ECDSA the DER of r and s. */
  sign(tbs: Uint8Array): Uint8Array;
}
