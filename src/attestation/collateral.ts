import { equalBytes } from '../lib/encoding/bytes.ts';
import { hex } from '../lib/encoding/hex.ts';

/** DCAP collateral in its wire and storage form (notes/attestation.md section 6.5). */
export interface QuoteCollateral {
  readonly pckCrlIssuerChain: string;
  /** DER. */
  readonly rootCaCrl: Uint8Array;
  /** DER. */
  readonly pckCrl: Uint8Array;
  readonly tcbInfoIssuerChain: string;
  /** Exact signed text. */
  readonly tcbInfo: string;
  /** 64 bytes, r‖s. */
  readonly tcbInfoSignature: Uint8Array;
  readonly qeIdentityIssuerChain: string;
  /** Exact signed text. */
  readonly qeIdentity: string;
  /** 64 bytes, r‖s. */
  readonly qeIdentitySignature: Uint8Array;
  /** PEM chain of the one machine that a file was made for, or null. Only a quote without a chain is judged by it. */
  readonly pckCertificateChain: string | null;
}

export interface CollateralRequest {
  readonly tee: 'tdx' | 'sgx';
  /** 6 bytes. */
  readonly fmspc: Uint8Array;
  readonly ca: 'processor' | 'platform';
  /** Asks a PCCS for TCB recoveries that are not yet in the standard collateral. Not for caches, whose key ignores it. */
  readonly update?: 'early';
}

/** Identifies the PCK chain of a quote that carries none. The texts are upper-case hex, as a PCCS takes them. */
export interface PckChainRequest {
  /** Id of the host at a PCCS, 16 bytes. */
  readonly qeId: string;
  readonly encryptedPpid: string;
  readonly cpuSvn: string;
  /** 2 bytes each, little-endian. */
  readonly pceSvn: string;
  readonly pceId: string;
  /** The key of the right chain made this signature, r‖s. */
  readonly qeReport: Uint8Array;
  readonly qeReportSignature: Uint8Array;
}

/** Port: fetches, caches or reads collateral. Failures are CollateralError, never a verdict. */
export interface CollateralGetter {
  /**
   * @param genuine called before any fetch; throws if the quote's signatures are invalid, so that forged quotes cause
   *   no requests
   * @throws CollateralError, and whatever `genuine` throws
   */
  getCollateral(request: CollateralRequest, genuine?: () => void): Promise<QuoteCollateral>;
  /**
   * The PEM chain for a quote that has an encrypted platform id in its place; null when this source has none. The
   * caller verifies it.
   * @param sender as for `CertificateFetcher.fetch`
   * @throws CollateralError
   */
  getPckChain?(request: PckChainRequest, sender?: string | null): Promise<string | null>;
}

/** The part of collateral that all machines of a kind share. No store by FMSPC may keep more. */
export function sharedCollateral(collateral: QuoteCollateral): QuoteCollateral {
  return collateral.pckCertificateChain === null ? collateral : { ...collateral, pckCertificateChain: null };
}

/** Cache key of a request: TEE, FMSPC in lower-case hex and CA, at most 32 characters. */
export function collateralKey({ tee, fmspc, ca }: CollateralRequest): string {
  return `${tee}-${hex(fmspc)}-${ca}`;
}

/** The request for a key made by `collateralKey`, or null for any other text. */
export function collateralRequestFromKey(key: string): CollateralRequest | null {
  const [, tee, fmspc, ca] = /^(tdx|sgx)-([0-9a-f]{12})-(processor|platform)$/.exec(key) ?? [];
  if ((tee !== 'tdx' && tee !== 'sgx') || fmspc === undefined || (ca !== 'processor' && ca !== 'platform')) return null;
  return { tee, fmspc: Uint8Array.from(Buffer.from(fmspc, 'hex')), ca };
}

/** True when all fields that `checkCollateral` uses are equal. */
export function sameCollateral(a: QuoteCollateral, b: QuoteCollateral): boolean {
  return (
    a === b ||
    (a.tcbInfo === b.tcbInfo &&
      a.tcbInfoIssuerChain === b.tcbInfoIssuerChain &&
      a.qeIdentity === b.qeIdentity &&
      a.qeIdentityIssuerChain === b.qeIdentityIssuerChain &&
      equalBytes(a.tcbInfoSignature, b.tcbInfoSignature) &&
      equalBytes(a.qeIdentitySignature, b.qeIdentitySignature) &&
      equalBytes(a.rootCaCrl, b.rootCaCrl) &&
      equalBytes(a.pckCrl, b.pckCrl))
  );
}
