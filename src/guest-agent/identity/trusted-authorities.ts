import type { PublishedBundle } from './svid-issuer.js';

export interface TrustBundle {
  readonly trustDomain: string;
  /** DER. */
  readonly certificates: readonly Uint8Array[];
}

interface Signer {
  readonly certificate: Uint8Array;
  /** The end of its last leaf: by the clock of the KMS, and by the monotonic clock here. */
  readonly until: number;
  readonly keptUntil: number;
}

/** The CAs that the KMS lists, and those whose leaves may still be valid, which a restarted KMS no longer lists. */
export class TrustedAuthorities {
  readonly #signers = new Map<number, Signer>();
  #bundle: TrustBundle | null = null;

  /** The same object for as long as its content is the same. */
  get bundle(): TrustBundle | null {
    return this.#bundle;
  }

  /** @param monotonic seconds. A CA is forgotten by this clock alone, since that of the KMS may be ahead for a moment. */
  update({ trustDomain, authorities, rootEpoch, timestamp, svidLifetime }: PublishedBundle, monotonic: number): void {
    const trusted = new Map(authorities.map((authority) => [authority.rootEpoch, authority.certificate]));
    const signer = trusted.get(rootEpoch);
    if (signer !== undefined)
      this.#signers.set(rootEpoch, {
        certificate: signer,
        until: timestamp + svidLifetime,
        keptUntil: monotonic + svidLifetime,
      });
    for (const [epoch, { certificate, until, keptUntil }] of this.#signers) {
      if (keptUntil < monotonic) this.#signers.delete(epoch);
      else if (timestamp <= until && !trusted.has(epoch)) trusted.set(epoch, certificate);
    }
    const certificates = [...trusted].toSorted(([a], [b]) => a - b).map(([, certificate]) => certificate);
    const before = this.#bundle;
    if (before?.trustDomain !== trustDomain || !Buffer.concat(certificates).equals(Buffer.concat(before.certificates)))
      this.#bundle = { trustDomain, certificates };
  }
}
