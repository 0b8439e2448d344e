import { equalBytes } from '../encoding/bytes.ts';
import { DerError } from '../encoding/der.ts';
import { VerificationError } from '../errors/verification-error.ts';
import type { Certificate } from './certificate.ts';
import { type RevocationList, serialKey } from './crl.ts';
import { certificateDistributionPoints } from './issuing-distribution-point.ts';
import type { PathConstraints } from './path-constraints.ts';
import { isSignedBy } from './signature.ts';
import { assertWithin, type TimeWindow } from './time-window.ts';
import type { VerifyingKey } from './verifying-key.ts';

/** The key that issued a certificate and therefore its revocation list. */
export interface CrlIssuer {
  readonly key: VerifyingKey;
  /** False when its key usage forbids signing revocation lists. Always true for a trust anchor. */
  readonly maySignCrls: boolean;
}

/**
 * Treatment of a certificate that no list covers. `allowed-without-distribution-point` accepts it only if it names no
 * distribution point; one that names a distribution point always needs its list.
 */
export type UnlistedCertificates = 'refused' | 'allowed-without-distribution-point';

const ALWAYS: TimeWindow = {
  from: Number.MIN_SAFE_INTEGER,
  until: Number.MAX_SAFE_INTEGER,
  early: 'CRL_EXPIRED',
  late: 'CRL_EXPIRED',
  subject: 'revocation list',
};

/**
 * Checks revocation against a fixed set of lists. Every certificate needs a list of its issuer and is refused without
 * one (notes/attestation.md section 6.4), unless `unlisted` allows it.
 */
export class RevocationChecker {
  readonly #lists: readonly RevocationList[];
  readonly #unlisted: UnlistedCertificates;

  constructor(lists: readonly RevocationList[], unlisted: UnlistedCertificates = 'refused') {
    this.#lists = lists;
    this.#unlisted = unlisted;
  }

  /**
   * @param now unix seconds
   * @returns the time during which the list that clears the certificate may be relied on
   * @throws VerificationError CRL_NOT_FOUND, CRL_SIGNER_NOT_ALLOWED, CRL_SIGNATURE_INVALID, CRL_EXPIRED,
   *   CERTIFICATE_REVOKED
   */
  check(certificate: Certificate, constraints: PathConstraints, issuer: CrlIssuer, now: number): TimeWindow {
    const list = this.#lists.find((candidate) => coversCertificate(candidate, certificate, constraints));
    if (list === undefined && this.#unlisted !== 'refused' && constraints.crlDistributionPoints === null) return ALWAYS;
    if (list === undefined)
      throw new VerificationError(
        'CRL_NOT_FOUND',
        'no revocation list for a certificate: its revocation status is unknown',
      );
    if (!issuer.maySignCrls)
      throw new VerificationError('CRL_SIGNER_NOT_ALLOWED', 'the issuer may not sign revocation lists');
    if (!isSignedBy(list, issuer.key))
      throw new VerificationError('CRL_SIGNATURE_INVALID', 'a revocation list is not signed by the issuer it names');
    // A list expires at nextUpdate, where a certificate is still valid at notAfter (trap T18).
    const window: TimeWindow = { ...ALWAYS, until: list.nextUpdate - 1 };
    assertWithin(window, now);
    if (list.revokedSerials.has(serialKey(certificate.serial)))
      throw new VerificationError('CERTIFICATE_REVOKED', 'a certificate is revoked');
    return window;
  }
}

function coversCertificate(list: RevocationList, certificate: Certificate, constraints: PathConstraints): boolean {
  if (!equalBytes(list.issuerRaw, certificate.issuerRaw)) return false;
  const scope = list.issuingDistributionPoint;
  if (scope === null) return true;
  if (constraints.isCa ? scope.onlyUserCertificates : scope.onlyCaCertificates) return false;
  return distributionPointsOf(constraints).some((name) =>
    scope.fullNames.some((candidate) => equalBytes(candidate, name)),
  );
}

function distributionPointsOf({ crlDistributionPoints }: PathConstraints): readonly Uint8Array[] {
  try {
    return crlDistributionPoints === null ? [] : certificateDistributionPoints(crlDistributionPoints);
  } catch (cause) {
    if (!(cause instanceof DerError)) throw cause;
    throw new VerificationError('EXTENSION_MALFORMED', 'the CRL distribution points of a certificate are malformed', {
      cause,
    });
  }
}
