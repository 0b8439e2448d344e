import { isRevocationList } from '../../attestation/certificate-fetcher.ts';
import { isSignedByAny, vouchedFor } from '../../attestation/chained-certificates.ts';
import type { TrustRoots } from '../../attestation/trust-roots.ts';
import { unlessRefused } from '../../lib/errors/verification-error.ts';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.ts';
import { parseCrl } from '../../lib/x509/crl.ts';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.ts';
import { cacheKeyOf, type StoredResponse } from './certificate-store.ts';
import { validityOf } from './certificate-validity.ts';
import type { CachedResponse } from './stored-responses.ts';

/** Lists whose URL a certificate names. Anybody can publish copies of them, so none takes the place of another. */
const MAX_LISTS = 256;

type Roots = Pick<TrustRoots, 'gcpTpm' | 'sevSnp'>;

/** The newest revocation list that AMD or Google has signed for each request, whatever the clock says. */
export class NewestLists {
  readonly #roots: Roots;
  readonly #signed: (issuedAt: number) => void;
  readonly #lists = new Map<string, CachedResponse>();

  /** @param signed told the date of each list that is kept */
  constructor(roots: Roots, signed: (issuedAt: number) => void) {
    this.#roots = roots;
    this.#signed = signed;
  }

  /** @param key as `cacheKeyOf` makes it */
  get(key: string): CachedResponse | undefined {
    return this.#lists.get(key);
  }

  all(): readonly CachedResponse[] {
    return [...this.#lists.values()];
  }

  /**
   * Keeps the lists among unverified responses that are genuine and newer.
   * @param certificates has the issuers of Google's lists
   */
  add(responses: readonly StoredResponse[], certificates: readonly StoredResponse[] = responses): void {
    let google: readonly Certificate[] | undefined;
    for (const { url, kind, body } of responses) {
      const list = isRevocationList(kind) ? unlessRefused(() => parseCrl(body)) : null;
      if (list === null) continue;
      const key = cacheKeyOf({ url, kind });
      const known = this.#lists.get(key);
      if (known === undefined && kind === 'crl' && this.#lists.size >= MAX_LISTS) continue;
      if (known !== undefined && list.thisUpdate < known.validity.issuedAt) continue;
      const issuers = kind === 'crl' ? (google ??= this.#authoritiesOfGoogle(certificates)) : this.#rootOfAmd(url);
      const unexpired = issuers.filter(({ notAfter }) => list.thisUpdate <= notAfter);
      if (!isSignedByAny(unexpired, list)) continue;
      this.#lists.set(key, { url, kind, body, validity: validityOf(body, kind, url) });
      this.#signed(list.thisUpdate);
    }
  }

  /** Only CAs count: every customer holds the key of a vTPM under this root. */
  #authoritiesOfGoogle(certificates: readonly StoredResponse[]): readonly Certificate[] {
    const authorities = certificates
      .filter(({ kind }) => kind === 'certificate')
      .flatMap(
        ({ body }) => unlessRefused(() => [parseCertificate(body)].filter((one) => pathConstraintsOf(one).isCa)) ?? [],
      );
    return [...vouchedFor(parseCertificate(this.#roots.gcpTpm), authorities)];
  }

  #rootOfAmd(url: string): readonly Certificate[] {
    return Object.entries(this.#roots.sevSnp).flatMap(([product, root]) =>
      root !== null && url.endsWith(`/${product}/crl`) ? [parseCertificate(root)] : [],
    );
  }
}
