import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.ts';
import { PKIX_OID } from '../../lib/x509/oids.ts';
import { type PathRequest, type VerifiedPath, verifyPath } from '../../lib/x509/path.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import { assertWithin, type TimeWindow } from '../../lib/x509/time-window.ts';
import { verifyRawP256 } from './raw-p256.ts';
import type { CheckedAnchor } from './trust-anchor.ts';

/** Real chains have two or three certificates. */
const MAX_CHAIN = 8;

/** Chains by their names in messages, with the code for a text without a readable certificate. */
const TOO_SHORT = {
  'TCB Info': 'TCB_INFO_CHAIN_TOO_SHORT',
  'QE Identity': 'QE_IDENTITY_CHAIN_TOO_SHORT',
  PCK: 'PCK_CHAIN_TOO_SHORT',
  'PCK CRL': 'PCK_CHAIN_TOO_SHORT',
} as const;

const CODES = {
  'TCB Info': { early: 'TCB_INFO_NOT_YET_VALID', late: 'TCB_INFO_EXPIRED', bad: 'TCB_INFO_SIGNATURE_INVALID' },
  'QE Identity': {
    early: 'QE_IDENTITY_NOT_YET_VALID',
    late: 'QE_IDENTITY_EXPIRED',
    bad: 'QE_IDENTITY_SIGNATURE_INVALID',
  },
} as const;

type Chain = readonly [leaf: Certificate, ...rest: Certificate[]];

export interface SignedDocument {
  /** Name for messages. */
  readonly subject: keyof typeof CODES;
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
 * 4 of notes/attestation.md section 6.3.
 * @param chains chains already verified for this `now`, by their PEM text: Intel signs both documents with one key
 * @returns the validity of the document and its chain
 * @throws VerificationError with one of its own codes, or of the X.509 codes
 */
export function checkSignedDocument(
  document: SignedDocument,
  anchor: CheckedAnchor,
  now: number,
  chains: Map<string, VerifiedPath>,
): readonly TimeWindow[] {
  const { subject, issuerChain, issueDate, nextUpdate } = document;
  const { early, late, bad } = CODES[subject];
  const window: TimeWindow = { from: issueDate, until: nextUpdate, early, late, subject };
  assertWithin(window, now);
  const parse = (der: Uint8Array): Certificate => anchor.memory.parse(der);
  const path = chains.get(issuerChain) ?? verifyPath(pathTo(anchor, readChain(issuerChain, subject, parse), now));
  chains.set(issuerChain, path);
  // The PCK keys of all machines are under this root too, and whoever extracted one must not rate any firmware.
  if (!path.certificates.every(({ issuerRaw }) => equalBytes(issuerRaw, anchor.certificate.subjectRaw)))
    throw new VerificationError(bad, `the signer of the ${subject} is not certified by the root itself`);
  if (!verifyRawP256(path.leafKey, Buffer.from(document.text, 'utf8'), document.signature)) {
    throw new VerificationError(bad, `the signature of the ${subject} does not verify`);
  }
  return [window, ...path.windows];
}

/** The request to verify a chain up to the anchor, with its revocation lists. */
export function pathTo(checked: CheckedAnchor, [leaf, ...intermediates]: Chain, now: number): PathRequest {
  const { certificate: anchor, revocation, memory } = checked;
  return { leaf, intermediates, anchor, now, extendedKeyUsage: PKIX_OID.serverAuth, revocation, memory };
}

/** @throws VerificationError …_CHAIN_TOO_SHORT without a readable PEM block, CERTIFICATE_… for one without a certificate */
export function readChain(pem: string, subject: keyof typeof TOO_SHORT, parse = parseCertificate): Chain {
  let blocks: ReturnType<typeof parsePemChain>;
  try {
    blocks = parsePemChain(pem, MAX_CHAIN);
  } catch (cause) {
    throw new VerificationError(TOO_SHORT[subject], `Certificate chain is too short for ${subject}`, { cause });
  }
  const [leaf, ...rest] = blocks;
  return [parse(leaf), ...rest.map((der) => parse(der))];
}
