import { VerificationError } from '../../lib/errors/verification-error.ts';
import { QuoteReader } from './quote-reader.ts';
import { parseSgxReport, SGX_REPORT_LENGTH, type SgxReport } from './sgx-report.ts';

/** Identifies the platform's certificate: type 5 is a PEM chain, types 2 and 3 an encrypted PPID. */
export interface CertificationData {
  readonly type: number;
  readonly data: Uint8Array;
}

/** Certification data type of a PEM chain. */
export const PCK_CHAIN = 5;

/**
 * Certification data type of a QE report with its own certification: the only type in versions 4 and 5 (Intel TDX DCAP
 * quote format).
 */
const QE_CERTIFICATION = 6;

/** Quote signature, r‖s. The attestation key and its certification follow. */
const SIGNATURE_LENGTH = 64;

/** ECDSA authentication data of a quote (notes/attestation.md section 6.1). Fields are views into the quote. */
export interface QuoteAuth {
  /** r‖s, 64 bytes, by the attestation key over the quote's signed region. */
  readonly signature: Uint8Array;
  /** x‖y, 64 bytes, P-256. */
  readonly attestationKey: Uint8Array;
  readonly qeReport: SgxReport;
  /** r‖s, 64 bytes, by the platform's PCK key over the QE report. */
  readonly qeReportSignature: Uint8Array;
  readonly qeAuthData: Uint8Array;
  readonly certification: CertificationData;
  /** The attestation key and all that certifies it: from the key to the end of the certification data. */
  readonly endorsement: Uint8Array;
}

/**
 * Splits authentication data. Every length must be exact: real quotes have padding (trap T4), but only after these
 * data.
 * @param nested true for version 4 and 5, where the QE part is inside an outer certification record
 * @throws VerificationError QUOTE_MALFORMED
 */
export function parseQuoteAuth(bytes: Uint8Array, nested: boolean): QuoteAuth {
  const outer = new QuoteReader(bytes);
  outer.take(SIGNATURE_LENGTH, 'quote signature');
  outer.take(64, 'attestation key');
  if (!nested) return parseQePart(outer, bytes);
  const type = outer.u16('outer certification type');
  if (type !== QE_CERTIFICATION)
    throw new VerificationError('QUOTE_MALFORMED', `outer certification of type ${type}, not ${QE_CERTIFICATION}`);
  const length = outer.u32('outer certification length');
  const start = outer.offset;
  outer.take(length, 'outer certification data');
  outer.end('authentication data');
  // The part is read in place, so that `endorsement` stays one contiguous view.
  const reader = new QuoteReader(bytes.subarray(0, start + length));
  reader.take(start, 'outer certification header');
  return parseQePart(reader, bytes);
}

/** Reads the rest from `reader`; signature and attestation key are at the beginning of `bytes`. */
function parseQePart(reader: QuoteReader, bytes: Uint8Array): QuoteAuth {
  const qeReport = parseSgxReport(reader.take(SGX_REPORT_LENGTH, 'QE report'));
  const qeReportSignature = reader.take(64, 'QE report signature');
  const qeAuthData = reader.take(reader.u16('QE authentication data length'), 'QE authentication data');
  const type = reader.u16('certification type');
  const data = reader.take(reader.u32('certification length'), 'certification data');
  reader.end('QE certification data');
  return {
    signature: bytes.subarray(0, SIGNATURE_LENGTH),
    attestationKey: bytes.subarray(SIGNATURE_LENGTH, SIGNATURE_LENGTH + 64),
    qeReport,
    qeReportSignature,
    qeAuthData,
    certification: { type, data },
    endorsement: bytes.subarray(SIGNATURE_LENGTH, reader.offset),
  };
}
