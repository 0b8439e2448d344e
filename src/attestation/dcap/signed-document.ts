import { equalBytes } from '../../lib/encoding/bytes.js';
import type { DcapCode } from '../../lib/errors/codes/dcap.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import { parseCertificate } from '../../lib/x509/certificate.js';
import type { Certificate } from '../../lib/x509/certificate.js';
import { PKIX_OID } from '../../lib/x509/oids.js';
import { verifyPath } from '../../lib/x509/path.js';
import type { VerifiedPath } from '../../lib/x509/path.js';
import { parsePemChain } from '../../lib/x509/pem.js';
import { assertWithin } from '../../lib/x509/time-window.js';
import type { TimeWindow } from '../../lib/x509/time-window.js';
import { verifyRawP256 } from './raw-p256.js';
import type { CheckedAnchor } from './trust-anchor.js';

/** Real chains have two or three certificates. */
const MAX_CHAIN = 8;

/** Error codes for one kind of signed document. */
export interface DocumentCodes {
  readonly early: DcapCode;
  readonly late: DcapCode;
  readonly chain: DcapCode;
  readonly signature: DcapCode;
}

export interface SignedDocument {
  /** Name for messages. */
  readonly subject: string;
  /** The signed text, exactly as published (trap T16). */
  readonly text: string;
  /** r‖s, 64 bytes. */
  readonly signature: Uint8Array;
  /** PEM, leaf first. */
  readonly issuerChain: string;
  /** Unix seconds, both inclusive. */
  readonly issueDate: number;
  readonly nextUpdate: number;
}

/**
 * Verifies that Intel signed the document and that it is current: dates, then chain, then signature, as in steps 2 and
 * 4 of spec/attestation.md section 6.3.
 * @param chains chains already verified for this `now`, by their PEM text: Intel signs both documents with one key
 * @returns the validity of the document and its chain
 * @throws VerificationError with one of `codes`, or of the X.509 codes
 */
export function checkSignedDocument(
  document: SignedDocument,
  codes: DocumentCodes,
  anchor: CheckedAnchor,
  now: number,
  chains: Map<string, VerifiedPath>,
): readonly TimeWindow[] {
  const { subject, issueDate, nextUpdate } = document;
  const window: TimeWindow = { from: issueDate, until: nextUpdate, early: codes.early, late: codes.late, subject };
  assertWithin(window, now);
  const path =
    chains.get(document.issuerChain) ?? verifyChain(document.issuerChain, { code: codes.chain, subject }, anchor, now);
  chains.set(document.issuerChain, path);
  // The PCK keys of all machines are under this root too, and whoever extracted one must not rate any firmware.
  if (!path.certificates.every(({ issuerRaw }) => equalBytes(issuerRaw, anchor.certificate.subjectRaw)))
    throw new VerificationError(codes.signature, `the signer of the ${subject} is not certified by the root itself`);
  if (!verifyRawP256(path.leafKey, Buffer.from(document.text, 'utf8'), document.signature)) {
    throw new VerificationError(codes.signature, `the signature of the ${subject} does not verify`);
  }
  return [window, ...path.windows];
}

/**
 * Verifies a PEM chain, leaf first, to the anchor.
 * @param empty error for a text without a readable certificate
 * @param options.known a certificate parsed before, which need not be part of the chain
 * @throws VerificationError
 */
export function verifyChain(
  pem: string,
  empty: { readonly code: DcapCode; readonly subject: string },
  { certificate: anchor, revocation, memory }: CheckedAnchor,
  now: number,
  {
    known,
    verify = verifyPath,
  }: { readonly known?: Certificate | undefined; readonly verify?: typeof verifyPath } = {},
): VerifiedPath & { readonly leaf: Certificate; readonly supplied: readonly Certificate[] } {
  const [leaf, ...intermediates] = readChain(pem, empty, (der) =>
    known !== undefined && equalBytes(known.raw, der) ? known : memory.parse(der),
  );
  const path = verify({
    leaf,
    intermediates,
    anchor,
    now,
    extendedKeyUsage: PKIX_OID.serverAuth,
    revocation,
    memory,
  });
  const { leafKey, certificates, windows } = path;
  return { leafKey, certificates, windows, leaf, supplied: [leaf, ...intermediates] };
}

/**
 * @throws VerificationError `empty.code` when there is no readable PEM block, CERTIFICATE_… when a block holds no
 *   certificate
 */
export function readChain(
  pem: string,
  empty: { readonly code: DcapCode; readonly subject: string },
  parse: (der: Uint8Array) => Certificate = parseCertificate,
): [leaf: Certificate, ...rest: Certificate[]] {
  let blocks: Uint8Array[];
  try {
    blocks = parsePemChain(pem, MAX_CHAIN);
  } catch (cause) {
    throw new VerificationError(empty.code, `Certificate chain is too short for ${empty.subject}`, { cause });
  }
  const [leaf, ...rest] = blocks.map((der) => parse(der));
  if (leaf === undefined)
    throw new VerificationError(empty.code, `Certificate chain is too short for ${empty.subject}`);
  return [leaf, ...rest];
}
