import type { CollateralGetter, QuoteCollateral } from '../../attestation/collateral.ts';
import { checkPckCrl, isOlderList } from '../../attestation/dcap/accept-collateral.ts';
import { readChain } from '../../attestation/dcap/signed-document.ts';
import { isSignedByAny } from '../../attestation/chained-certificates.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { unlessRefused } from '../../lib/errors/verification-error.ts';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.ts';
import { parseCrl, type RevocationList } from '../../lib/x509/crl.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import type { AcceptCollateral } from './collateral-source.ts';

/** A revocation list with what proves it. */
export interface SignedList {
  /** DER. */
  readonly crl: Uint8Array;
  /** PEM chain of a PCK CA; "" for the root's list. */
  readonly issuerChain: string;
}

export interface GenuineList extends SignedList {
  readonly list: RevocationList;
  readonly issuer: Certificate;
}

/**
 * Keeps the newest CRLs of Intel's root and PCK CAs. A revocation belongs to its issuer. So it counts whatever the
 * clock says, for every kind of platform, and even if the rest of the set that brought it is worthless.
 */
export class Revocations {
  readonly #roots: readonly Uint8Array[];
  /** The newest list of each issuer. */
  #lists: readonly GenuineList[] = [];
  /** Sets that lack nothing of those lists. */
  #complete = new WeakSet<object>();

  /** @param roots DER of the trust anchors */
  constructor(roots: readonly Uint8Array[]) {
    this.#roots = roots;
  }

  get lists(): readonly GenuineList[] {
    return this.#lists;
  }

  /** Keeps the genuine lists of a set that need not verify. Returns those that revoke more than was known. */
  learn({ rootCaCrl, pckCrl, pckCrlIssuerChain: issuerChain }: QuoteCollateral): readonly GenuineList[] {
    return [rootCaCrl, pckCrl].flatMap((crl) => this.add({ crl, issuerChain }) ?? []);
  }

  /** The same for one list. Ignores one that is unreadable, forged, or older than its issuer's newest. */
  add({ crl, issuerChain }: SignedList): GenuineList | null {
    if (this.#lists.some((other) => equalBytes(other.crl, crl))) return null;
    const list = unlessRefused(() => parseCrl(crl));
    if (list === null || list.revokedSerials.size === 0) return null;
    const known = this.#ofSameIssuer(list);
    const isNews = known === undefined || revokesMore(list, known.list);
    if (known !== undefined && (isOlderList(list, known.list) || !(isNews || isOlderList(known.list, list))))
      return null;
    const proof =
      known ?? this.#roots.flatMap((root) => unlessRefused(() => proofOf(list, issuerChain, root)) ?? [])[0];
    if (proof === undefined) return null;
    const genuine = { ...proof, crl, list };
    this.#lists = [...this.#lists.filter((other) => other !== known), genuine];
    this.#complete = new WeakSet();
    return isNews ? genuine : null;
  }

  /** The set with the newest list in the place of each that lacks a revocation; the same object if none does. */
  applyTo<Parts extends Pick<QuoteCollateral, 'rootCaCrl' | 'pckCrl'>>(set: Parts): Parts {
    if (this.#lists.length === 0 || this.#complete.has(set)) return set;
    const [rootCaCrl, pckCrl] = [this.#inPlaceOf(set.rootCaCrl), this.#inPlaceOf(set.pckCrl)];
    if (rootCaCrl !== set.rootCaCrl || pckCrl !== set.pckCrl) return { ...set, rootCaCrl, pckCrl };
    this.#complete.add(set);
    return set;
  }

  /** Learns from each set, and has `accept` judge it with all that is known. */
  accepting(accept: AcceptCollateral): AcceptCollateral {
    return (set, wanted) => {
      this.learn(set);
      return accept(this.applyTo(set), wanted);
    };
  }

  /** The same for a source whose sets the caller judges. */
  over(source: CollateralGetter): CollateralGetter {
    return {
      getCollateral: async (wanted, genuine) => {
        const set = await source.getCollateral(wanted, genuine);
        this.learn(set);
        return this.applyTo(set);
      },
      getPckChain: async (wanted, sender) => (await source.getPckChain?.(wanted, sender)) ?? null,
    };
  }

  #inPlaceOf(crl: Uint8Array): Uint8Array {
    const list = unlessRefused(() => parseCrl(crl));
    const known = list === null ? undefined : this.#ofSameIssuer(list);
    if (list === null || known === undefined) return crl;
    return !isOlderList(known.list, list) && revokesMore(known.list, list) ? known.crl : crl;
  }

  /** By key and not by name alone, since a CA's successor may have its name. */
  #ofSameIssuer(list: RevocationList): GenuineList | undefined {
    return this.#lists.find(({ issuer }) => isSignedByAny([issuer], list));
  }
}

/** @throws VerificationError unless the root signed the list, or the first certificate of the chain did as its CA */
function proofOf(list: RevocationList, chain: string, anchor: Uint8Array): Pick<GenuineList, 'issuer' | 'issuerChain'> {
  const root = parseCertificate(anchor);
  if (isSignedByAny([root], list)) return { issuer: root, issuerChain: '' };
  checkPckCrl({ pckCrl: list.raw, pckCrlIssuerChain: chain }, { certificate: root }, list.thisUpdate);
  const [issuer] = readChain(chain, 'PCK CRL');
  return { issuer, issuerChain: certificatePem(issuer.raw) + certificatePem(anchor) };
}

const revokesMore = (list: RevocationList, other: RevocationList): boolean =>
  [...list.revokedSerials].some((serial) => !other.revokedSerials.has(serial));
