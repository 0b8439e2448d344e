import { equalBytes } from '../lib/encoding/bytes.js';
import { hex } from '../lib/encoding/hex.js';

/** DCAP collateral in its wire and storage form (spec/attestation.md section 6.5). */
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
  /** PEM chain that replaces the quote's own, or null. */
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

/** Port: fetches, caches or reads collateral. Failures are CollateralError, never a verdict. */
export interface CollateralGetter {
  /**
   * @param genuine called before any fetch; throws if the quote's signatures are invalid, so that forged quotes cause
   *   no requests
   * @throws CollateralError, and whatever `genuine` throws
   */
  getCollateral(request: CollateralRequest, genuine?: () => void): Promise<QuoteCollateral>;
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

/** True when all fields that verification uses are equal. */
export function sameCollateral(a: QuoteCollateral, b: QuoteCollateral): boolean {
  return (
    a === b ||
    (a.tcbInfo === b.tcbInfo &&
      a.tcbInfoIssuerChain === b.tcbInfoIssuerChain &&
      a.qeIdentity === b.qeIdentity &&
      a.qeIdentityIssuerChain === b.qeIdentityIssuerChain &&
      a.pckCertificateChain === b.pckCertificateChain &&
      equalBytes(a.tcbInfoSignature, b.tcbInfoSignature) &&
      equalBytes(a.qeIdentitySignature, b.qeIdentitySignature) &&
      equalBytes(a.rootCaCrl, b.rootCaCrl) &&
      equalBytes(a.pckCrl, b.pckCrl))
  );
}
