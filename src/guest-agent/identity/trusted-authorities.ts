import type { PublishedBundle } from './svid-issuer.ts';

export interface TrustBundle {
  readonly trustDomain: string;
  /** DER. */
  readonly certificates: readonly Uint8Array[];
  /** SubjectPublicKeyInfo of each, DER. */
  readonly tokenKeys: readonly Uint8Array[];
}

/** The CAs and token keys that the KMS lists, and those whose SVIDs may still be valid, which a restarted KMS no longer lists. */
export class TrustedAuthorities {
  readonly #cas = new Signers();
  readonly #tokenKeys = new Signers();
  #bundle: TrustBundle | null = null;

  /** The same object for as long as its content is the same. */
  get bundle(): TrustBundle | null {
    return this.#bundle;
  }

  /** @param monotonic seconds. A signer is forgotten by this clock alone, since that of the KMS may be ahead for a moment. */
  update(published: PublishedBundle, monotonic: number): void {
    const { trustDomain, authorities, rootEpoch, timestamp, svidLifetime } = published;
    const { keys = [], lifetime = 0 } = published.tokenIssuer ?? {};
    const now = { rootEpoch, timestamp, monotonic };
    const cas = authorities.map((authority) => [authority.rootEpoch, authority.certificate] as const);
    const certificates = this.#cas.update(new Map(cas), svidLifetime, now);
    const tokenKeys = this.#tokenKeys.update(new Map(keys.map((key) => [key.rootEpoch, key.publicKey])), lifetime, now);
    const next = { trustDomain, certificates, tokenKeys };
    if (this.#bundle === null || !contentOf(next).equals(contentOf(this.#bundle))) this.#bundle = next;
  }
}

const contentOf = ({ trustDomain, certificates, tokenKeys }: TrustBundle): Buffer =>
  Buffer.concat([Buffer.from(trustDomain), ...certificates, ...tokenKeys]);

interface Signer {
  /** Its certificate or key. */
  readonly bytes: Uint8Array;
  /** The end of its last SVID: by the clock of the KMS, and by the monotonic clock here. */
  readonly until: number;
  readonly keptUntil: number;
}

/** The signers of one kind of SVID, by root epoch. */
class Signers {
  readonly #seen = new Map<number, Signer>();

  /** @returns those to trust, the oldest first */
  update(
    listed: ReadonlyMap<number, Uint8Array>,
    lifetime: number,
    { rootEpoch, timestamp, monotonic }: Readonly<Record<'rootEpoch' | 'timestamp' | 'monotonic', number>>,
  ): readonly Uint8Array[] {
    const trusted = new Map(listed);
    const current = listed.get(rootEpoch);
    if (current !== undefined)
      this.#seen.set(rootEpoch, { bytes: current, until: timestamp + lifetime, keptUntil: monotonic + lifetime });
    for (const [epoch, { bytes, until, keptUntil }] of this.#seen) {
      if (keptUntil < monotonic) this.#seen.delete(epoch);
      else if (timestamp <= until && !trusted.has(epoch)) trusted.set(epoch, bytes);
    }
    return [...trusted].toSorted(([a], [b]) => a - b).map(([, bytes]) => bytes);
  }
}
