import { keccak_256 } from '@noble/hashes/sha3.js';
import { hex } from '../encoding/hex.ts';
import { invalidArgument } from '../errors/service-error.ts';
import { reportDataDigest, type ReportDataHash } from './report-data-hash.ts';

/** Length of a report's user data on every platform, in bytes. */
export const REPORT_DATA_LENGTH = 64;

/** Tags that say what report data binds the evidence to (spec/signed-data.md section 1). */
export const REPORT_DATA_TAG = {
  certificate: 'ratls-cert',
  appData: 'app-data',
  challenge: 'dstack-challenge',
  site: 'dstack-site-v1',
} as const;

/** A verifier begins its challenge with these bytes. */
export const CHALLENGE_MARK: Uint8Array = new TextEncoder().encode('dstack/1');

/**
 * The 64 bytes H(tag ‖ ":" ‖ content), zero padded on the right. Content of the certificate tag is the
 * SubjectPublicKeyInfo DER.
 */
export function taggedReportData(tag: string, content: Uint8Array, hash: ReportDataHash = 'sha512'): Uint8Array {
  return padded(reportDataDigest(hash, Buffer.concat([Buffer.from(`${tag}:`, 'utf8'), content])));
}

/** Report data that binds evidence to a certificate's key: `spki` is its SubjectPublicKeyInfo DER. */
export function certificateReportData(spki: Uint8Array): Uint8Array {
  return taggedReportData(REPORT_DATA_TAG.certificate, spki);
}

export function challengeReportData(challenge: Uint8Array): Uint8Array {
  return taggedReportData(REPORT_DATA_TAG.challenge, challenge);
}

/** `Tappd.TdxQuote` makes this of the same bytes, and some applications and agents answer a challenge with it. */
export function appDataReportData(challenge: Uint8Array): Uint8Array {
  return taggedReportData(REPORT_DATA_TAG.appData, challenge);
}

/**
 * Report data given in full by the caller.
 * @throws ServiceError INVALID_ARGUMENT unless `content` is 64 bytes
 */
export function rawReportData(content: Uint8Array): Uint8Array {
  if (content.length !== REPORT_DATA_LENGTH) throw invalidArgument('invalid content length');
  return content;
}

/** `content`, at most 64 bytes, zero padded on the right. @throws ServiceError INVALID_ARGUMENT when it is longer */
export function paddedReportData(content: Uint8Array): Uint8Array {
  if (content.length > REPORT_DATA_LENGTH) throw invalidArgument('Report data is too long');
  return padded(content);
}

/**
 * Report data that binds evidence to the keys a KMS made for itself (notes/kms.md section 7, step 6; the
 * spelling is part of the protocol). `rootSpki` is the root CA's SubjectPublicKeyInfo DER, `k256PublicKey`
 * 33 bytes compressed.
 */
export function bootstrapReportData(rootSpki: Uint8Array, k256PublicKey: Uint8Array): Uint8Array {
  return padded(
    keccak_256(Buffer.from(`dstack-kms-genereted-keys-v1:${hex(rootSpki)};${hex(k256PublicKey)};`, 'latin1')),
  );
}

function padded(content: Uint8Array): Uint8Array {
  const out = new Uint8Array(REPORT_DATA_LENGTH);
  out.set(content);
  return out;
}
