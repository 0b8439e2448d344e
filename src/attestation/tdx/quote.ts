import { VerificationError } from '../../lib/errors/verification-error.ts';
import { parseQuoteAuth, type QuoteAuth } from './quote-auth.ts';
import { MAX_QUOTE_LENGTH, QuoteReader } from './quote-reader.ts';
import { parseSgxReport, SGX_REPORT_LENGTH, type SgxReport } from './sgx-report.ts';

export const TEE_TYPE_SGX = 0;
export const TEE_TYPE_TDX = 0x81;

/** First 48 bytes of every quote. */
export interface QuoteHeader {
  readonly version: 3 | 4 | 5;
  readonly attestationKeyType: number;
  /** 0 SGX, 0x81 TDX; the verifier refuses anything else. */
  readonly teeType: number;
  readonly qeSvn: number;
  readonly pceSvn: number;
  /** 16 bytes. */
  readonly qeVendorId: Uint8Array;
  /** 20 bytes; the first 16 are the QE id. */
  readonly userData: Uint8Array;
}

/** A TDX module's report about a trust domain (notes/attestation.md section 6.1). Fields are views into the quote. */
export interface TdReport {
  /** TDX 1.0 (584 bytes) or 1.5 (648 bytes, or 885 with the extension of body type 4). */
  readonly kind: 'td10' | 'td15';
  /** 16 bytes. */
  readonly teeTcbSvn: Uint8Array;
  /** 48 bytes, as every measurement below. */
  readonly mrSeam: Uint8Array;
  readonly mrSignerSeam: Uint8Array;
  /** 8 bytes, as tdAttributes and xfam. */
  readonly seamAttributes: Uint8Array;
  readonly tdAttributes: Uint8Array;
  readonly xfam: Uint8Array;
  readonly mrTd: Uint8Array;
  readonly mrConfigId: Uint8Array;
  readonly mrOwner: Uint8Array;
  readonly mrOwnerConfig: Uint8Array;
  readonly rtmrs: readonly [Uint8Array, Uint8Array, Uint8Array, Uint8Array];
  /** 64 bytes. */
  readonly reportData: Uint8Array;
  /** 16 bytes; null for TDX 1.0. */
  readonly teeTcbSvn2: Uint8Array | null;
  /** 48 bytes; null for TDX 1.0. */
  readonly mrServiceTd: Uint8Array | null;
}

/** A quote split into its parts, not verified. All byte fields are views into the input. */
export interface Quote {
  readonly header: QuoteHeader;
  readonly report: TdReport | SgxReport;
  /** The bytes the attestation key signed: header, body descriptor (version 5) and body. */
  readonly signedRegion: Uint8Array;
  readonly auth: QuoteAuth;
}

const TD10_LENGTH = 584;
const HEADER_LENGTH = 48;
/** ECDSA with P-256. The key type decides the layout of the authentication data. */
const ATTESTATION_KEY_P256 = 2;

/** By body type. Each TD report extends the one before; what type 4 adds is signed, and no check depends on it. */
const BODIES: ReadonlyMap<number, { readonly kind: 'sgx' | TdReport['kind']; readonly length: number }> = new Map([
  [1, { kind: 'sgx', length: SGX_REPORT_LENGTH }],
  [2, { kind: 'td10', length: TD10_LENGTH }],
  [3, { kind: 'td15', length: 648 }],
  [4, { kind: 'td15', length: 885 }],
]);

/**
 * Splits a quote of version 3, 4 or 5 (notes/attestation.md section 6.1). Bytes after the
 * authentication data are ignored.
 * @throws VerificationError QUOTE_VERSION_UNSUPPORTED for an unknown version or body type, QUOTE_KEY_TYPE_UNSUPPORTED,
 *   QUOTE_TEE_TYPE_UNSUPPORTED when the TEE type decides the layout and is unknown, QUOTE_MALFORMED for everything else
 */
export function parseQuote(input: Uint8Array): Quote {
  if (input.length > MAX_QUOTE_LENGTH) {
    throw new VerificationError('QUOTE_MALFORMED', `quote of ${input.length} bytes, at most ${MAX_QUOTE_LENGTH}`);
  }
  // A plain Uint8Array even when given a Buffer, whose methods differ.
  const bytes = new Uint8Array(input.buffer, input.byteOffset, input.byteLength);
  const reader = new QuoteReader(bytes);
  const header = parseHeader(reader);
  const report = parseBody(reader, header);
  const signedRegion = bytes.subarray(0, reader.offset);
  if (header.attestationKeyType !== ATTESTATION_KEY_P256) {
    throw new VerificationError(
      'QUOTE_KEY_TYPE_UNSUPPORTED',
      `attestation key type ${header.attestationKeyType} is not ECDSA P-256`,
    );
  }
  const authData = reader.take(reader.u32('authentication data length'), 'authentication data');
  return { header, report, signedRegion, auth: parseQuoteAuth(authData, header.version !== 3) };
}

/**
 * The TD report in a quote, not verified. Of a quote newer than `parseQuote` knows, it reads the fields that all TD
 * reports begin with: a host update must not stop a guest from handing its evidence to a verifier that knows more.
 * @throws VerificationError as `parseQuote`, and QUOTE_BODY_NOT_FOR_TEE for the quote of an SGX enclave
 */
export function tdReportOf(quote: Uint8Array): TdReport {
  const report = reportOfNewerQuote(quote) ?? parseQuote(quote).report;
  if (report.kind === 'sgx')
    throw new VerificationError('QUOTE_BODY_NOT_FOR_TEE', 'the quote is not of a trust domain');
  return report;
}

/** For a quote that `tdReportOf` has accepted. From version 5 on, a descriptor precedes the body. */
export function rtmrsOf(quote: Uint8Array): TdReport['rtmrs'] {
  return rtmrsIn(quote, quote[0] === 4 ? HEADER_LENGTH : HEADER_LENGTH + 6);
}

function rtmrsIn(bytes: Uint8Array, bodyOffset: number): TdReport['rtmrs'] {
  const at = (offset: number): Uint8Array => bytes.subarray(bodyOffset + offset, bodyOffset + offset + 48);
  return [at(328), at(376), at(424), at(472)];
}

/** null unless it is a TDX quote of a later version, body type or key type. */
function reportOfNewerQuote(quote: Uint8Array): TdReport | null {
  if (quote.length < HEADER_LENGTH + TD10_LENGTH) return null;
  const reader = new QuoteReader(new Uint8Array(quote.buffer, quote.byteOffset, quote.byteLength));
  const [version, keyType, teeType] = [reader.u16('version'), reader.u16('key type'), reader.u32('TEE type')];
  if (teeType !== TEE_TYPE_TDX || version < 4) return null;
  reader.take(HEADER_LENGTH - reader.offset, 'header');
  const [type, size] = version === 4 ? [2, TD10_LENGTH] : [reader.u16('body type'), reader.u32('body size')];
  const known = version <= 5 && BODIES.has(type) && keyType === ATTESTATION_KEY_P256;
  if (known || size < TD10_LENGTH || size > quote.length - reader.offset) return null;
  return parseTdReport(reader.take(size, 'TD report'), 'td10');
}

function parseHeader(reader: QuoteReader): QuoteHeader {
  const version = reader.u16('version');
  if (version !== 3 && version !== 4 && version !== 5) {
    throw new VerificationError('QUOTE_VERSION_UNSUPPORTED', `quote version ${version} is not 3, 4 or 5`);
  }
  return {
    version,
    attestationKeyType: reader.u16('attestation key type'),
    teeType: reader.u32('TEE type'),
    qeSvn: reader.u16('QE SVN'),
    pceSvn: reader.u16('PCE SVN'),
    qeVendorId: reader.take(16, 'QE vendor id'),
    userData: reader.take(20, 'user data'),
  };
}

function parseBody(reader: QuoteReader, header: QuoteHeader): TdReport | SgxReport {
  const type = bodyType(reader, header);
  const body = BODIES.get(type);
  if (body === undefined) {
    throw new VerificationError(
      'QUOTE_VERSION_UNSUPPORTED',
      `quote body type ${type} is unknown; this verifier reads types ${[...BODIES.keys()].join(', ')}`,
    );
  }
  const { kind, length } = body;
  const size = header.version === 5 ? reader.u32('body size') : length;
  if (size !== length)
    throw new VerificationError('QUOTE_MALFORMED', `a quote body of type ${type} has ${length} bytes, not ${size}`);
  return kind === 'sgx'
    ? parseSgxReport(reader.take(length, 'SGX report'))
    : parseTdReport(reader.take(length, 'TD report'), kind);
}

/** Version 5 names the body type. Before that, version 3 is always SGX, and version 4 follows the TEE type. */
function bodyType(reader: QuoteReader, header: QuoteHeader): number {
  if (header.version === 5) return reader.u16('body type');
  if (header.version === 3 || header.teeType === TEE_TYPE_SGX) return 1;
  if (header.teeType === TEE_TYPE_TDX) return 2;
  throw new VerificationError(
    'QUOTE_TEE_TYPE_UNSUPPORTED',
    `TEE type 0x${header.teeType.toString(16)} is neither SGX nor TDX`,
  );
}

function parseTdReport(body: Uint8Array, kind: TdReport['kind']): TdReport {
  const at = (offset: number, length: number): Uint8Array => body.subarray(offset, offset + length);
  return {
    kind,
    teeTcbSvn: at(0, 16),
    mrSeam: at(16, 48),
    mrSignerSeam: at(64, 48),
    seamAttributes: at(112, 8),
    tdAttributes: at(120, 8),
    xfam: at(128, 8),
    mrTd: at(136, 48),
    mrConfigId: at(184, 48),
    mrOwner: at(232, 48),
    mrOwnerConfig: at(280, 48),
    rtmrs: rtmrsIn(body, 0),
    reportData: at(520, 64),
    teeTcbSvn2: kind === 'td15' ? at(584, 16) : null,
    mrServiceTd: kind === 'td15' ? at(600, 48) : null,
  };
}
