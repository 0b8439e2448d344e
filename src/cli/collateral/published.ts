import {
  isOfKeyService,
  isRevocationList,
  MAX_PUBLISHED_BYTES,
  type CertificateSourceKind,
} from '../../attestation/certificate-fetcher.ts';
import { recordedKindOf } from '../../attestation/recorded-kind.ts';
import type { RecordedAnswer } from '../../attestation/recording.ts';
import { amdRoot } from '../../attestation/roots/amd-roots.ts';
import { SNP_PRODUCTS } from '../../attestation/sev-snp/product.ts';
import { vendorRoots } from '../../attestation/roots/vendor-roots.ts';
import { isSignedByAny, vouchedFor } from '../../attestation/chained-certificates.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { orNull } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { addressOf } from '../../http/client/failures.ts';
import type { StoredResponse } from '../../verifier/collateral/certificate-store.ts';
import { certificateIn, type Validity, validityOf } from '../../verifier/collateral/certificate-validity.ts';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.ts';
import { parseCrl } from '../../lib/x509/crl.ts';
import { type ExplicitRoot, explicitRootsOf } from '../../attestation/roots/given-roots.ts';
import { dateText } from './describe.ts';

/** Trust anchors for certificates and revocation lists. */
export interface PublishedAnchors {
  /** For vTPM keys: Google's, and those given. */
  readonly vtpm: readonly Certificate[];
  /** For SEV-SNP machines: AMD's, and those given. */
  readonly amd: readonly Certificate[];
}

export function publishedAnchors(explicit: readonly ExplicitRoot[]): PublishedAnchors {
  return {
    vtpm: [parseCertificate(vendorRoots().gcpTpm), ...explicitRootsOf('gcpTpm', explicit)],
    amd: [...SNP_PRODUCTS.map((product) => parseCertificate(amdRoot(product))), ...explicitRootsOf('sevSnp', explicit)],
  };
}

/**
 * Finds the certificates and revocation lists among recorded answers; those of DCAP collateral and about GPUs are
 * left out.
 * @param rootCaCrls DER of the root CRLs of the sets in the recording, which may have been recorded from Intel's own
 *   URL
 * @throws CollateralError COLLATERAL_ANSWER_INVALID for an answer that is neither
 */
export function publishedIn(
  answers: readonly RecordedAnswer[],
  rootCaCrls: readonly Uint8Array[],
): readonly StoredResponse[] {
  return answers
    .filter(({ status }) => status === 200)
    .flatMap((recorded) => {
      const kind = recordedKindOf(recorded);
      if (kind === null)
        throw new CollateralError(
          'COLLATERAL_ANSWER_INVALID',
          `the answer of ${addressOf(recorded.url)} is neither collateral, a certificate nor a revocation list`,
        );
      if (kind === 'gpu') return [];
      const isOfSet = kind === 'dcap' || rootCaCrls.some((list) => equalBytes(list, recorded.body));
      return isOfSet ? [] : [{ url: recorded.url, kind, body: recorded.body }];
    });
}

/**
 * An answer with the end of its validity, or the reason why it is refused. `key` is the SPKI of the certificate, or of
 * the CA that signed the list.
 */
export type PublishedVerdict = { readonly answer: StoredResponse } & (
  | { readonly validity: Validity; readonly key: Uint8Array; readonly refusal: null }
  | { readonly validity: null; readonly key: null; readonly refusal: CollateralError }
);

/**
 * Judges which answers lead to an anchor, with the help of the certificates among them, and are valid now. A service
 * needs no more to keep an answer. Whether certificates may sign what they signed, and what is revoked, is judged with
 * the evidence.
 * @param now unix seconds, or each answer's own date
 */
export function judgePublished(
  answers: readonly StoredResponse[],
  anchors: PublishedAnchors,
  now: number | 'own date',
): readonly PublishedVerdict[] {
  const certificates = {
    vtpm: certificatesOf(answers, ['certificate']),
    amd: certificatesOf(answers, ['amd-chain', 'amd-vcek']),
  };
  const vouchedOn = (side: keyof PublishedAnchors): ReadonlySet<Certificate> =>
    new Set(anchors[side].flatMap((anchor) => [...vouchedFor(anchor, [...certificates[side].values()])]));
  const vouched = { vtpm: vouchedOn('vtpm'), amd: vouchedOn('amd') };
  const vouchedKeyOf = (answer: StoredResponse): Uint8Array | null => {
    if (isRevocationList(answer.kind)) {
      const list = parseCrl(answer.body);
      const issuers = answer.kind === 'crl' ? [...vouched.vtpm] : anchors.amd;
      return issuers.find((issuer) => isSignedByAny([issuer], list))?.spki ?? null;
    }
    const side = isOfKeyService(answer.kind) ? 'amd' : 'vtpm';
    const certificate = certificates[side].get(answer);
    return certificate !== undefined && vouched[side].has(certificate) ? certificate.spki : null;
  };
  return answers.map((answer) => {
    const { url, kind, body } = answer;
    const rejected = (why: string): Error =>
      new CollateralError('COLLATERAL_REJECTED', `${addressOf(url)}: the ${kind} ${why}`);
    try {
      const validity = validityOf(body, kind, url);
      if (body.length > MAX_PUBLISHED_BYTES[kind])
        throw new CollateralError(
          'COLLATERAL_ANSWER_INVALID',
          `${addressOf(url)}: a ${kind} has at most ${MAX_PUBLISHED_BYTES[kind]} bytes`,
        );
      const key = vouchedKeyOf(answer);
      if (key === null) throw rejected('does not lead to a trust anchor');
      const { issuedAt, endsAt } = validity;
      const at = now === 'own date' ? issuedAt : now;
      if (at < issuedAt || at > endsAt) throw rejected(`is valid from ${dateText(issuedAt)} until ${dateText(endsAt)}`);
      return { answer, validity, key, refusal: null };
    } catch (error) {
      if (!(error instanceof CollateralError)) throw error;
      return { answer, validity: null, key: null, refusal: error };
    }
  });
}

/** The readable certificates. */
function certificatesOf(
  answers: readonly StoredResponse[],
  kinds: readonly CertificateSourceKind[],
): ReadonlyMap<StoredResponse, Certificate> {
  const found = new Map<StoredResponse, Certificate>();
  for (const answer of answers) {
    const { kind, body } = answer;
    if (isRevocationList(kind) || !kinds.includes(kind)) continue;
    const certificate = orNull(VerificationError, () => certificateIn(body, kind));
    if (certificate !== null) found.set(answer, certificate);
  }
  return found;
}
