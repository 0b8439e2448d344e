import type { MessagePort } from 'node:worker_threads';
import type { CertificateFetcher } from '../../attestation/certificate-fetcher.ts';
import { REMEMBERED_LISTS } from '../../attestation/certificate-memory.ts';
import {
  type CollateralGetter,
  collateralKey,
  type CollateralRequest,
  type QuoteCollateral,
} from '../../attestation/collateral.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import type { FromThread, ThreadRequest, ThreadResponse } from './messages.ts';
import { unpackError } from './packed-error.ts';

/** Collateral a thread keeps, one entry per kind of platform; about 100 KiB each. */
const HELD = { capacity: 32, maxKeyLength: 64 };

/**
 * Milliseconds for which a thread uses its collateral without asking for a newer edition. The request waits for the
 * main thread, longest when that has most to do. A changed `collateral_file` takes this long to apply.
 */
const CURRENT_MS = 1_000;

/** Certificates and revocation lists of AMD and Google that a thread keeps, by kind and URL. */
const PUBLISHED = { capacity: 32, maxKeyLength: 1024 };

interface Confirmed {
  /** When the main thread last confirmed it, monotonic milliseconds. */
  readonly confirmedAt: number;
  /** The unix second of the verification that asked. The collateral may end with it. */
  readonly confirmedFor: number;
}

interface Held extends Confirmed {
  readonly edition: number;
  readonly collateral: QuoteCollateral;
}

interface Published extends Confirmed {
  readonly body: Uint8Array;
}

function isCurrent({ confirmedAt, confirmedFor }: Confirmed, second: number): boolean {
  return second <= confirmedFor && performance.now() - confirmedAt < CURRENT_MS;
}

/** Worker-side proxy: asks the main thread, which has the network and the caches, for collateral and certificates. */
export class MainThread {
  readonly #port: MessagePort;
  readonly #waiting = new Map<number, (response: ThreadResponse) => void>();
  readonly #held = new BoundedMap<Held>(HELD);
  readonly #published = new BoundedMap<Published>(PUBLISHED);
  #next = 0;

  constructor(port: MessagePort) {
    this.#port = port;
  }

  receive(id: number, response: ThreadResponse): void {
    this.#waiting.get(id)?.(response);
    this.#waiting.delete(id);
  }

  /**
   * The main thread sends each edition of the collateral once. Until there is a new one, the same object is returned.
   */
  async #collateral(request: CollateralRequest, second: number, genuine?: () => void): Promise<QuoteCollateral> {
    const key = collateralKey(request);
    const held = this.#held.get(key);
    if (held !== undefined && isCurrent(held, second)) return held.collateral;
    const wanted = { of: 'collateral', request, held: held?.edition ?? null } as const;
    let response = await this.#ask({ ...wanted, genuine: genuine === undefined });
    if (response.of === 'unfetched') {
      genuine?.();
      response = await this.#ask({ ...wanted, genuine: true });
    }
    if (response.of !== 'collateral') throw new TypeError('another answer than was asked for');
    const collateral = response.collateral ?? held?.collateral;
    if (collateral === undefined) throw new TypeError('collateral left out that is not held');
    this.#held.set(key, {
      edition: response.edition,
      collateral,
      confirmedAt: performance.now(),
      confirmedFor: second,
    });
    return collateral;
  }

  /** Collateral at `now`, unix seconds, for evidence of `sender`, whose quota pays for lookups of PCK chains. */
  collateralFor(sender: string | null, now: number): CollateralGetter {
    return {
      getCollateral: (request, genuine) => this.#collateral(request, Math.floor(now), genuine),
      getPckChain: async (request) => {
        const response = await this.#ask({ of: 'pck-chain', request, sender });
        if (response.of !== 'pck-chain') throw new TypeError('another answer than was asked for');
        return response.pem;
      },
    };
  }

  /** Certificates at `now` for evidence of `sender`, whose quota pays for the requests. Only genuine ones are kept. */
  certificatesFor(sender: string | null, now: number): CertificateFetcher {
    const second = Math.floor(now);
    const unjudged = new Map<string, Published>();
    return {
      // The main thread has the configuration; it refuses the URL in `fetch`, with the same error.
      allows: () => true,
      fetch: async (url, published) => {
        const key = `${published} ${url}`;
        const held = this.#published.get(key);
        if (held !== undefined && isCurrent(held, second)) return held.body;
        const response = await this.#ask({ of: 'published', url, published, sender });
        if (response.of !== 'published') throw new TypeError('another answer than was asked for');
        unjudged.set(key, { body: response.body, confirmedAt: performance.now(), confirmedFor: second });
        return response.body;
      },
      judge: (url, published, verified) => {
        const key = `${published} ${url}`;
        const fetched = unjudged.get(key);
        if (fetched === undefined) return;
        if (verified && fetched.body.length <= REMEMBERED_LISTS.maxLength) this.#published.set(key, fetched);
        this.#send({ kind: 'judge', url, published, verified });
      },
    };
  }

  #ask(about: ThreadRequest): Promise<ThreadResponse> {
    const id = this.#next++;
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, (response) =>
        response.of === 'failure' ? reject(unpackError(response.error)) : resolve(response),
      );
      this.#send({ kind: 'question', question: id, about });
    });
  }

  #send(message: FromThread): void {
    this.#port.postMessage(message);
  }
}
