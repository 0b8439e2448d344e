import type { SnpProduct } from './sev-snp/product.ts';

/**
 * Trust anchors as DER certificates: the vendors' own, unless an operator replaced them by explicit configuration
 * (notes/attestation.md section 10).
 */
export interface TrustRoots {
  /** Intel SGX Root CA. */
  readonly tdx: Uint8Array;
  /** AWS Nitro Enclaves Root G1. */
  readonly nitroEnclave: Uint8Array;
  /** Replaces AWS's root for NitroTPM documents. */
  readonly nitroTpm?: Uint8Array | undefined;
  /** Google's EK/AK CA Root. */
  readonly gcpTpm: Uint8Array;
  /** AMD's root key (ARK) of each product line; null where none is configured. */
  readonly sevSnp: SnpRoots;
}

export type SnpRoots = Readonly<Record<SnpProduct, Uint8Array | null>>;

/** Trusts no product line. */
export const NO_SNP_ROOTS: SnpRoots = { Genoa: null, Milan: null, Turin: null };
