import { perObject } from '../../lib/async/per-object.ts';
import { equalBytes, latin1 } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.ts';
import { publicKeyOf } from '../../lib/x509/path.ts';
import { isSignedBy } from '../../lib/x509/signature.ts';
import { assertAllWithin, type TimeWindow } from '../../lib/x509/time-window.ts';
import type { VerifyingKey } from '../../lib/x509/verifying-key.ts';
import type { CollateralRequest } from '../collateral.ts';
import { parsePckExtension, PCK_EXTENSION_OID, pckCaOf, type PckExtension } from '../tdx/pck-extension.ts';
import { type CertificationData, PCK_CHAIN } from '../tdx/quote-auth.ts';
import { type Quote, TEE_TYPE_TDX } from '../tdx/quote.ts';
import type { CheckedCollateral } from './checked-collateral.ts';
import { MAX_REMEMBERED_LENGTH, platformMemory } from './platform-memory.ts';
import { pathTo, readChain } from './signed-document.ts';
import { verifyEvidencePath } from '../evidence-path.ts';

const PEM_END = '-----END CERTIFICATE-----';
/** Length of the lookup key, in characters. */
const KEY_LENGTH = 128;

/**
 * PEM blocks with only white space between them, and NULs at the end (trap T4). No two parts of the pattern can match
 * the same text, so matching takes linear time.
 */
const ONLY_CERTIFICATES =
  /^(?:-----BEGIN CERTIFICATE-----[A-Za-z0-9+/= \t\r\n]+-----END CERTIFICATE-----[ \t\r\n]*)+\0*$/;

/** A platform whose PCK certificate is verified up to the anchor. */
export interface CheckedPck {
  /** The text of the chain. */
  readonly pem: string;
  readonly extension: PckExtension;
  readonly key: VerifyingKey;
  readonly windows: readonly TimeWindow[];
}

/** Exported for tests and benchmarks. */
export const checkedChains = platformMemory<CheckedPck>();

/**
 * Verifies the platform's PCK certificate up to Intel's root: step 5 of notes/attestation.md section 6.3. For a chain
 * that passed before, only its validity in time is checked again.
 * @param now unix seconds
 * @throws VerificationError PCK_…, or of the X.509 codes
 */
export function checkPck(checked: CheckedCollateral, certification: CertificationData, now: number): CheckedPck {
  const pem = pemOf(certification);
  // Lookup key: includes the leaf's serial number. A hit counts only when the whole text is equal.
  const memoryKey = pem.slice(0, KEY_LENGTH);
  const memory = checkedChains(checked);
  const known = memory.get(memoryKey);
  if (known?.pem === pem) {
    assertAllWithin(known.windows, now);
    return known;
  }
  const leaf = leaves.get(certification);
  const supplied = readChain(pem, 'PCK', (der) =>
    leaf !== undefined && equalBytes(leaf.raw, der) ? leaf : checked.anchor.memory.parse(der),
  );
  const { leafKey, windows, certificates } = verifyEvidencePath(pathTo(checked.anchor, supplied, now));
  assertOnlyCertificates(pem);
  assertNothingElse(supplied, certificates, checked.anchor.certificate);
  const pck: CheckedPck = { pem, extension: extensionOf(supplied[0]), key: leafKey, windows };
  if (pem.length <= MAX_REMEMBERED_LENGTH) memory.set(memoryKey, pck);
  return pck;
}

/**
 * The collateral that a quote needs, according to its own, still unverified PCK certificate.
 * @param parse reads certificates, for example from a memory
 * @throws VerificationError PCK_CERTIFICATION_UNSUPPORTED when the quote does not include the certificate, PCK_…,
 *   CERTIFICATE_…
 */
export function collateralRequestOf(
  quote: Quote,
  parse: (der: Uint8Array) => Certificate = parseCertificate,
): CollateralRequest {
  const { certification } = quote.auth;
  const [leaf] = readChain(firstBlock(pemOf(certification)), 'PCK', parse);
  leaves.set(certification, leaf);
  return {
    tee: quote.header.teeType === TEE_TYPE_TDX ? 'tdx' : 'sgx',
    fmspc: extensionOf(leaf).fmspc.slice(),
    ca: pckCaOf(leaf.issuerRaw),
  };
}

/** The platform that a quote's own, still unverified PCK certificate names. @throws as `collateralRequestOf` */
export function claimedPpid({ auth }: Quote): Uint8Array {
  return extensionOf(readChain(firstBlock(pemOf(auth.certification)), 'PCK', parseCertificate)[0]).ppid.slice();
}

/** Parsed leaves by certification data: needed first to choose the collateral, and again to verify the chain. */
const leaves = new WeakMap<CertificationData, Certificate>();

/** The leaf's part of a chain, which is enough to choose the collateral. */
function firstBlock(pem: string): string {
  const end = pem.indexOf(PEM_END);
  return end < 0 ? pem : pem.slice(0, end + PEM_END.length);
}

/**
 * PEM chain of the platform's certificate. It may end in a NUL (trap T4), which PEM readers ignore.
 * @throws VerificationError PCK_CERTIFICATION_UNSUPPORTED
 */
export function pemOf({ type, data }: CertificationData): string {
  if (type !== PCK_CHAIN) {
    throw new VerificationError(
      'PCK_CERTIFICATION_UNSUPPORTED',
      `Unsupported DCAP PCK cert format: type ${type} carries no certificate`,
    );
  }
  return latin1(data);
}

/** Callers must copy what they return, because the result is shared. */
const extensionOf = perObject((leaf: Certificate): PckExtension => {
  const extension = leaf.extensions.get(PCK_EXTENSION_OID);
  if (extension === undefined)
    throw new VerificationError('PCK_EXTENSION_MALFORMED', 'the PCK certificate has no SGX extension');
  return parsePckExtension(extension.value);
});

/**
 * Refuses text around the PEM blocks, which PEM readers skip but no genuine quote has. Together with
 * `assertNothingElse` this ensures that no byte of a chain can be changed unnoticed.
 * @throws VerificationError PCK_CHAIN_NOT_EXACT
 */
function assertOnlyCertificates(pem: string): void {
  if (!ONLY_CERTIFICATES.test(pem))
    throw new VerificationError('PCK_CHAIN_NOT_EXACT', 'the PCK chain holds more than certificates');
}

/**
 * Checks that every certificate supplied is part of the path or a root: the anchor, or another self-signed certificate
 * with its name and key (Intel has issued its root twice). Path building alone would ignore additional certificates.
 * @throws VerificationError PCK_CHAIN_NOT_EXACT
 */
function assertNothingElse(supplied: readonly Certificate[], path: readonly Certificate[], anchor: Certificate): void {
  for (const certificate of supplied) {
    if (path.includes(certificate) || isAnchor(certificate, anchor)) continue;
    throw new VerificationError('PCK_CHAIN_NOT_EXACT', 'the PCK chain has a certificate that certifies nothing');
  }
}

function isAnchor(certificate: Certificate, anchor: Certificate): boolean {
  if (equalBytes(certificate.raw, anchor.raw)) return true;
  const { subjectRaw, issuerRaw, spki } = certificate;
  return (
    equalBytes(subjectRaw, anchor.subjectRaw) &&
    equalBytes(issuerRaw, anchor.subjectRaw) &&
    equalBytes(spki, anchor.spki) &&
    isSignedBy(certificate, publicKeyOf(anchor))
  );
}
