import { perObject } from '../async/per-object.ts';
import { equalBytes } from '../encoding/bytes.ts';
import { VerificationError } from '../errors/verification-error.ts';
import type { Certificate } from './certificate.ts';
import { EXTENSION_OID } from './oids.ts';
import { type PathConstraints, pathConstraintsOf } from './path-constraints.ts';
import { importSpki } from './public-key.ts';
import type { RevocationChecker } from './revocation.ts';
import { isSignedBy } from './signature.ts';
import { assertWithin, type TimeWindow } from './time-window.ts';
import type { VerifyingKey } from './verifying-key.ts';

/** Kinds of public key allowed in a path. `ec` is for vendors that use no RSA. */
export type KeyKinds = 'ec' | 'ec-or-rsa';

const MAX_INTERMEDIATES = 6;
/** Certificates examined before giving up: far above any honest chain, far below what an attacker could build. */
const MAX_STEPS = 64;

export interface PathRequest {
  readonly leaf: Certificate;
  /** Candidates in any order; may hold certificates that are not needed, the root among them. */
  readonly intermediates: readonly Certificate[];
  /** Only its name and key are used; it is not checked for validity (notes/attestation.md section 6.4). */
  readonly anchor: Certificate;
  /** Unix seconds. */
  readonly now: number;
  /** How far `now` may be before a certificate's notBefore; 0 unless given. Expiry has no tolerance. */
  readonly notBeforeToleranceSeconds?: number;
  /** Every certificate of the path that has an extended key usage must list this one; null accepts any. */
  readonly extendedKeyUsage: string | null;
  /** null: revocation is not checked. */
  readonly revocation: RevocationChecker | null;
  /** `ec` unless given. */
  readonly keys?: KeyKinds;
  /** Is given each certificate whose signature leads to the anchor. */
  readonly memory?: { remember(certificate: Certificate): void };
}

export interface VerifiedPath {
  readonly leafKey: VerifyingKey;
  /** From the leaf upwards, without the trust anchor. */
  readonly certificates: readonly Certificate[];
  /** Validity of each certificate from the leaf upwards, then of the revocation lists from the anchor downwards. */
  readonly windows: readonly TimeWindow[];
}

interface Link {
  readonly certificate: Certificate;
  readonly constraints: PathConstraints;
  readonly window: TimeWindow;
}

/**
 * Finds a path from the leaf to the trust anchor by issuer and subject names (compared as DER) and checks it: validity
 * times, CA flags, path lengths, extended key usage, signatures, revocation (notes/attestation.md section 6.4).
 * @throws VerificationError of the X.509 codes; when several paths were tried, the error of the first
 */
export function verifyPath(request: PathRequest): VerifiedPath {
  const search = new PathSearch(request);
  const found = search.extend([], request.leaf);
  if (found !== null) return found;
  throw (
    search.firstError ??
    new VerificationError('ISSUER_UNKNOWN', 'a certificate chain does not lead to the trust anchor')
  );
}

class PathSearch {
  readonly #request: PathRequest;
  #steps = 0;
  firstError: VerificationError | null = null;

  constructor(request: PathRequest) {
    this.#request = request;
  }

  /** The verified path through `below` (leaf first) and `certificate`, or null when there is none. */
  extend(below: readonly Link[], certificate: Certificate): VerifiedPath | null {
    if (++this.#steps > MAX_STEPS)
      throw new VerificationError('PATH_TOO_COMPLEX', `no certificate path found in ${MAX_STEPS} steps`);
    try {
      const path = [...below, checkLink(certificate, below.length, this.#request)];
      if (equalBytes(certificate.issuerRaw, this.#request.anchor.subjectRaw))
        return verifySignatures(path, this.#request);
      return this.#through(path, certificate);
    } catch (error) {
      if (!(error instanceof VerificationError) || error.code === 'PATH_TOO_COMPLEX') throw error;
      this.firstError ??= error;
      return null;
    }
  }

  #through(path: readonly Link[], certificate: Certificate): VerifiedPath | null {
    if (path.length > MAX_INTERMEDIATES)
      throw new VerificationError('PATH_TOO_COMPLEX', `more than ${MAX_INTERMEDIATES} intermediate certificates`);
    for (const issuer of this.#request.intermediates) {
      const isLoop = path.some((link) => link.certificate === issuer);
      if (isLoop || !equalBytes(issuer.subjectRaw, certificate.issuerRaw)) continue;
      const found = this.extend(path, issuer);
      if (found !== null) return found;
    }
    return null;
  }
}

/** Makes the checks that need only one certificate and its position. `position` 0 is the leaf. */
function checkLink(certificate: Certificate, position: number, request: PathRequest): Link {
  const constraints = pathConstraintsOf(certificate);
  // They are not applied here, so a path that has them is refused, critical or not.
  if (certificate.extensions.has(EXTENSION_OID.nameConstraints))
    throw new VerificationError(
      'CRITICAL_EXTENSION_UNKNOWN',
      `certificate extension ${EXTENSION_OID.nameConstraints} is not understood`,
    );
  const window: TimeWindow = {
    from: certificate.notBefore - (request.notBeforeToleranceSeconds ?? 0),
    until: certificate.notAfter,
    early: 'CERTIFICATE_NOT_YET_VALID',
    late: 'CERTIFICATE_EXPIRED',
    subject: 'certificate',
  };
  assertWithin(window, request.now);
  if (position === 0 && constraints.isCa)
    throw new VerificationError(
      'CA_USED_AS_END_ENTITY',
      'CaUsedAsEndEntity: a CA certificate stands where a leaf must',
    );
  if (position > 0 && !constraints.isCa)
    throw new VerificationError('END_ENTITY_USED_AS_CA', 'a certificate that is not a CA issued another');
  // Below an issuer at `position` lie the leaf and position - 1 further CAs.
  if (constraints.pathLength !== null && position - 1 > constraints.pathLength) {
    throw new VerificationError('PATH_LENGTH_EXCEEDED', 'a CA certificate allows fewer certificates below it');
  }
  const { extendedKeyUsage } = request;
  if (extendedKeyUsage !== null && constraints.extendedKeyUsage?.includes(extendedKeyUsage) === false) {
    throw new VerificationError(
      'EXTENDED_KEY_USAGE_MISSING',
      `a certificate is not for extended key usage ${extendedKeyUsage}`,
    );
  }
  return { certificate, constraints, window };
}

/** Verifies from the anchor down, so that no key is used before its own certificate was verified. */
function verifySignatures(
  path: readonly Link[],
  { anchor, revocation, now, keys = 'ec', memory }: PathRequest,
): VerifiedPath {
  const windows = path.map(({ window }) => window);
  let issuer = { key: publicKeyOf(anchor, keys), maySignCrls: true };
  for (const { certificate, constraints } of path.toReversed()) {
    if (!isSignedBy(certificate, issuer.key))
      throw new VerificationError('CERTIFICATE_SIGNATURE_INVALID', 'a certificate is not signed by its issuer');
    memory?.remember(certificate);
    if (revocation !== null) windows.push(revocation.check(certificate, constraints, issuer, now));
    issuer = { key: publicKeyOf(certificate, keys), maySignCrls: constraints.maySignCrls };
  }
  return { leafKey: issuer.key, certificates: path.map(({ certificate }) => certificate), windows };
}

/** Imported once per Certificate object, since an import costs as much as a verification. */
const importedKey = perObject((certificate: Certificate): VerifyingKey => importSpki(certificate.spki));

/**
 * The certificate's public key.
 * @throws VerificationError PUBLIC_KEY_UNSUPPORTED for a key that cannot be used, or is not of the kinds asked for
 */
export function publicKeyOf(certificate: Certificate, keys: KeyKinds = 'ec'): VerifyingKey {
  const key = importedKey(certificate);
  if (keys === 'ec' && key.asymmetricKeyType !== 'ec')
    throw new VerificationError(
      'PUBLIC_KEY_UNSUPPORTED',
      'a certificate has an RSA key, where only P-256 and P-384 are used',
    );
  return key;
}
