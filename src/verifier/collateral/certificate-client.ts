import { type CertificateSourceKind, MAX_PUBLISHED_BYTES } from '../../attestation/certificate-fetcher.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { BodyTooLarge } from '../../http/client/bounded-body.ts';
import { Circuit } from './circuit.ts';
import type { HttpClient } from '../../http/client/client.ts';
import { addressOf, UnwantedStatus } from '../../http/client/failures.ts';
import type { Timing } from '../../lib/async/timing.ts';
import type { CertificateMetrics } from './certificate-metrics.ts';
import { LookupShares } from './lookup-shares.ts';

const HOSTS = { capacity: 64, maxKeyLength: 300 };

export interface CertificateClientOptions {
  readonly http: HttpClient;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly timing: Timing;
  /** Milliseconds for one request. */
  readonly requestMs: number;
  /** Aborts requests in flight. */
  readonly signal: AbortSignal;
  /** Part of the lookups that one unauthenticated client may use. */
  readonly peerShare: number;
  readonly metrics: CertificateMetrics;
}

/**
 * Asks hosts for certificates and revocation lists: never for longer than a deadline, within the sender's share of all
 * lookups, and not while a host does not answer.
 */
export class CertificateClient {
  readonly #options: CertificateClientOptions;
  readonly #circuits = new BoundedMap<Circuit>(HOSTS);
  readonly #shares: LookupShares;

  constructor(options: CertificateClientOptions) {
    this.#options = options;
    this.#shares = new LookupShares(options.clock, options.peerShare);
  }

  /**
   * @param sender pays for the lookup; see `LookupShares`
   * @param waitMs how long to wait for a host that limits the request rate
   * @param read turns the body into the result; a CollateralError counts as a failure of the host
   * @throws CollateralError
   */
  async get<T>(
    url: string,
    kind: CertificateSourceKind,
    sender: string | null,
    waitMs: number,
    read: (body: Uint8Array) => T,
  ): Promise<T> {
    const { metrics, timing } = this.#options;
    const lookup = this.#shares.begin(sender);
    try {
      const circuit = this.#circuits.getOrCreate(new URL(url).host, () => new Circuit(timing));
      if (!circuit.admits())
        throw new CollateralError(
          'COLLATERAL_UNAVAILABLE',
          `${addressOf(url)} did not answer lately and is left alone for some seconds`,
        );
      lookup.asks();
      metrics.fetches.add({ kind });
      try {
        return read(await circuit.call(() => this.#request(url, kind, sender, waitMs)));
      } catch (error) {
        if (error instanceof CollateralError) metrics.failures.add({ kind, code: error.code });
        throw error;
      }
    } finally {
      lookup.ends();
    }
  }

  async #request(url: string, kind: CertificateSourceKind, sender: string | null, waitMs: number): Promise<Uint8Array> {
    const { requestMs: timeoutMs, signal, http } = this.#options;
    try {
      const response = await http.request(url, {
        maxBytes: MAX_PUBLISHED_BYTES[kind],
        timeoutMs,
        signals: [signal],
        // Chains and revocation lists serve many machines, so they go ahead of the certificates of single chips.
        rateLimit: { waitMs, lane: kind === 'amd-vcek' ? (sender ?? '') : null },
      });
      if (response.status !== 200) throw new UnwantedStatus(response.status);
      return new Uint8Array(response.body);
    } catch (cause) {
      const code = cause instanceof BodyTooLarge ? 'COLLATERAL_ANSWER_INVALID' : 'COLLATERAL_UNAVAILABLE';
      throw new CollateralError(code, addressOf(url), { cause });
    }
  }
}
