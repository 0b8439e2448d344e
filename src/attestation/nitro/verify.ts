import { isAllZero } from '../../lib/encoding/bytes.ts';
import type { CborMap } from '../../lib/encoding/cbor.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import { PKIX_OID } from '../../lib/x509/oids.ts';
import { isP384Key, isP384Signature, P384_SIGNATURE_BYTES } from '../../lib/x509/p384-signature.ts';
import type { VerifiedPath } from '../../lib/x509/path.ts';
import { earliestEnd } from '../../lib/x509/time-window.ts';
import type { VerifyingKey } from '../../lib/x509/verifying-key.ts';
import { CertificateMemory, parseAnchor } from '../certificate-memory.ts';
import { type CoseSign1, sigStructure, splitCoseSign1 } from './cose-sign1.ts';
import { type NitroPlatform, type NsmDocument, parseNsmPayload } from './document.ts';
import { malformedDocument } from './document-cbor.ts';
import { verifyEvidencePath } from '../evidence-path.ts';

/** COSE header labels and the one algorithm an NSM signs with (RFC 9052 section 3.1, RFC 9053 section 2.1). */
const LABEL_ALGORITHM = 1;
const LABEL_CRITICAL = 2;
const ES384 = -35;

const MAX_AGE_MS = 3_600_000;
const MAX_AHEAD_MS = 300_000;
const MAX_PCRS = 32;
const PCR_BYTES = 48;

export interface VerifiedNsmDocument {
  readonly document: NsmDocument;
  /** Unix seconds until which this document and its certificates are valid. */
  readonly validUntil: number;
}

/**
 * Verifies that an attestation document is genuine, by the checks of notes/attestation.md section 7 in their order.
 * user_data, nonce and public_key are returned, not checked.
 * @param options.nowMs unix milliseconds, as the document's own timestamp
 * @param options.root DER of the AWS Nitro Enclaves root; `cabundle[0]` is never trusted in its place
 * @param options.platform what the document must come from; by default an enclave
 * @param options.memory certificates of earlier documents: only their signatures are not verified again
 * @throws VerificationError of the NSM and X.509 codes
 */
export function verifyNsmDocument(
  bytes: Uint8Array,
  {
    nowMs,
    root,
    platform = 'nitro-enclave',
    memory = new CertificateMemory(),
  }: {
    readonly nowMs: number;
    readonly root: Uint8Array;
    readonly platform?: NitroPlatform;
    readonly memory?: CertificateMemory;
  },
): VerifiedNsmDocument {
  const sign1 = splitCoseSign1(bytes);
  checkHeader(sign1.protectedHeader);
  const document = parseNsmPayload(sign1.payload);
  assertPlatform(document, platform);
  checkPcrs(document);
  checkFreshness(document.timestampMs, nowMs);
  const path = verifyChain(document, parseAnchor(root), nowMs, memory);
  checkSignature(sign1, path.leafKey);
  const staleAt = Math.floor((document.timestampMs + MAX_AGE_MS) / 1000);
  return { document, validUntil: Math.min(staleAt, earliestEnd(path.windows)) };
}

/** @throws VerificationError NSM_PLATFORM_MISMATCH */
export function assertPlatform({ platform }: NsmDocument, expected: NitroPlatform): void {
  if (platform === expected) return;
  throw new VerificationError(
    'NSM_PLATFORM_MISMATCH',
    platform === 'aws-nitro-tpm'
      ? 'the document is not of an enclave, but of the NitroTPM of an EC2 instance'
      : 'the document is not of a NitroTPM, but of a Nitro Enclave',
  );
}

function checkHeader({ entries }: CborMap): void {
  const critical = entries.get(LABEL_CRITICAL);
  if (
    critical !== undefined &&
    (!Array.isArray(critical) || !critical.every((label) => label === LABEL_ALGORITHM || label === 'alg'))
  ) {
    throw new VerificationError(
      'NSM_CRITICAL_HEADER_UNSUPPORTED',
      'the document has a critical header that is not understood',
    );
  }
  if (entries.get(LABEL_ALGORITHM) !== ES384) {
    throw new VerificationError('NSM_ALGORITHM_UNSUPPORTED', 'the document is not signed with ES384');
  }
}

function checkPcrs({ digest, pcrs }: NsmDocument): void {
  if (digest !== 'SHA384')
    throw new VerificationError('NSM_DIGEST_UNSUPPORTED', 'the digest of the document is not SHA384');
  if (pcrs.size === 0 || pcrs.size > MAX_PCRS)
    throw new VerificationError('NSM_PCRS_INVALID', `the document has ${pcrs.size} PCRs, not 1 to ${MAX_PCRS}`);
  for (const [index, value] of pcrs) {
    if (index >= MAX_PCRS)
      throw new VerificationError('NSM_PCRS_INVALID', `the document has a PCR ${index}, above ${MAX_PCRS - 1}`);
    if (value.length !== PCR_BYTES)
      throw new VerificationError('NSM_PCRS_INVALID', `PCR ${index} has ${value.length} bytes, not ${PCR_BYTES}`);
  }
}

function checkFreshness(timestampMs: number, nowMs: number): void {
  if (!(nowMs - timestampMs <= MAX_AGE_MS))
    throw new VerificationError('NSM_DOCUMENT_STALE', 'the document is more than an hour old');
  if (!(timestampMs - nowMs <= MAX_AHEAD_MS))
    throw new VerificationError(
      'NSM_DOCUMENT_FROM_FUTURE',
      'the document is from more than five minutes in the future',
    );
}

/** AWS documents need no revocation lists, and an enclave has no network to fetch any. */
function verifyChain(
  document: NsmDocument,
  anchor: Certificate,
  nowMs: number,
  memory: CertificateMemory,
): VerifiedPath {
  return verifyEvidencePath({
    leaf: memory.parse(document.certificate),
    intermediates: document.cabundle.slice(1).map((der) => memory.parse(der)),
    anchor,
    now: Math.floor(nowMs / 1000),
    // AWS issues the leaf seconds before the document, so a slow clock needs the same tolerance for both.
    notBeforeToleranceSeconds: MAX_AHEAD_MS / 1000,
    extendedKeyUsage: PKIX_OID.clientAuth,
    revocation: null,
    memory,
  });
}

function checkSignature(sign1: CoseSign1, key: VerifyingKey): void {
  if (sign1.signature.length !== P384_SIGNATURE_BYTES || !isP384Key(key)) {
    throw new VerificationError(
      'NSM_SIGNATURE_INVALID',
      'the document is not signed with an ES384 signature of its certificate',
    );
  }
  if (!isP384Signature(key, sigStructure(sign1), sign1.signature)) {
    throw new VerificationError('NSM_SIGNATURE_INVALID', 'the signature of the document is invalid');
  }
}

/** True when the enclave ran in debug mode: the NSM then reports PCR0, PCR1 and PCR2 as zeros. */
export function isDebugEnclave({ pcrs }: NsmDocument): boolean {
  return [0, 1, 2].every((index) => isAllZero(pcr(pcrs, index)));
}

/**
 * The 48 bytes of one PCR.
 * @throws VerificationError NSM_DOCUMENT_MALFORMED when the document does not have it
 */
export function pcr(pcrs: NsmDocument['pcrs'], index: number): Uint8Array {
  return pcrs.get(index) ?? malformedDocument(`PCR ${index} is missing`);
}
