import type { PublishedBundle } from './svid-issuer.js';

export interface TrustBundle {
  readonly trustDomain: string;
  /** DER. */
  readonly certificates: readonly Uint8Array[];
}

/** The CAs that the KMS lists, and those whose leaves may still be valid, which a restarted KMS no longer lists. */
export class TrustedAuthorities {
  readonly #signers = new Map<number, { readonly certificate: Uint8Array; readonly until: number }>();
  #bundle: TrustBundle | null = null;

  /** The same object for as long as its content is the same. */
  get bundle(): TrustBundle | null {
    return this.#bundle;
  }

  update({ trustDomain, authorities, rootEpoch, timestamp, svidLifetime }: PublishedBundle): void {
    const trusted = new Map(authorities.map((authority) => [authority.rootEpoch, authority.certificate]));
    const signer = trusted.get(rootEpoch);
    if (signer !== undefined) this.#signers.set(rootEpoch, { certificate: signer, until: timestamp + svidLifetime });
    for (const [epoch, { certificate, until }] of this.#signers) {
      if (until < timestamp) this.#signers.delete(epoch);
      else if (!trusted.has(epoch)) trusted.set(epoch, certificate);
    }
    const certificates = [...trusted].toSorted(([a], [b]) => a - b).map(([, certificate]) => certificate);
    const before = this.#bundle;
    if (before?.trustDomain !== trustDomain || !Buffer.concat(certificates).equals(Buffer.concat(before.certificates)))
      this.#bundle = { trustDomain, certificates };
  }
}
