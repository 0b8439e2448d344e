import { SNP_REPORT_LENGTH } from '../sev-snp/report.ts';
import { TEE_TYPE_TDX } from '../tdx/quote.ts';
import { looksLikeAttestation } from '../wire/decode.ts';

/** Evidence as it was handed out. Only its kind is known, from its first bytes; the rest is not checked. */
export interface Evidence {
  readonly kind: EvidenceKind;
  readonly bytes: Uint8Array;
  /** Event log and VM configuration from beside a TDX quote, which identify the application; null without them. */
  readonly log: QuoteLog | null;
  /** Report data the evidence must have, because it came with a key; null when it came without one. */
  readonly binding: Binding | null;
  /** The certificate that carries it, then the rest of its chain; DER. */
  readonly certificates?: readonly Uint8Array[];
}

export type EvidenceKind = 'quote' | 'snp-report' | 'nsm-document' | 'attestation';

export interface QuoteLog {
  /** JSON text. */
  readonly eventLog: string;
  /** JSON text, or "". */
  readonly vmConfig: string;
}

export interface Binding {
  readonly to: 'certificate key' | 'KMS root keys' | 'list of certificates';
  /** The 64 bytes of report data that prove it. */
  readonly reportData: Uint8Array;
}

/**
 * Recognises binary evidence: an SEV-SNP report by its length, a TDX or SGX quote by its version, an NSM document by
 * its COSE_Sign1 head, a versioned attestation by its first byte. None of them begins like text.
 * @returns null for anything else
 */
export function evidenceKind(bytes: Uint8Array): EvidenceKind | null {
  if (isSnpReport(bytes)) return 'snp-report';
  if (isQuote(bytes)) return 'quote';
  if (isCoseSign1(bytes)) return 'nsm-document';
  return looksLikeAttestation(bytes) ? 'attestation' : null;
}

/** A report's version has four octets. A quote's has two, followed by a key type that is not 0. */
function isSnpReport(bytes: Uint8Array): boolean {
  return bytes.length === SNP_REPORT_LENGTH && bytes[0] !== 0 && bytes.subarray(1, 4).every((byte) => byte === 0);
}

/** Version 3, 4 or 5, little endian; or any later one with the TEE type of TDX, so that it is refused by its name. */
function isQuote([low = 0, high, , , tee]: Uint8Array): boolean {
  return high === 0 && low >= 3 && (low <= 5 || tee === TEE_TYPE_TDX);
}

/** Tag 18 in any length, or an array whose first element is a byte string: no MessagePack map begins like that. */
function isCoseSign1([first, second]: Uint8Array): boolean {
  if (first === 0xd2 || (first === 0xd8 && second === 18)) return true;
  return (first === 0x84 || first === 0x9f) && second !== undefined && second >= 0x40 && second <= 0x5f;
}
