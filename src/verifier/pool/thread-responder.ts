import { collateralKey, type QuoteCollateral, sameCollateral } from '../../attestation/collateral.ts';
import type { Sources } from '../../attestation/sources.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import type { ThreadRequest, ThreadResponse } from './messages.ts';
import { packError } from './packed-error.ts';
import { TickQueue } from '../../lib/async/tick-queue.ts';
import { allowedUrl } from '../../attestation/certificate-fetcher.ts';

/** Stops a fetch of collateral for a quote whose signatures the thread has not checked yet. */
const UNFETCHED = new Error('the quote was not looked at');

/** Collateral editions to remember, one per kind of platform. */
const EDITIONS = { capacity: 32, maxKeyLength: 64 };

/** Answers the requests of verification threads, one per event-loop tick. Never rejects. */
export class ThreadResponder {
  readonly #sources: Sources;
  readonly #editions = new BoundedMap<{ readonly number: number; readonly collateral: QuoteCollateral }>(EDITIONS);
  readonly #turns = new TickQueue();
  #lastEdition = 0;

  constructor(sources: Sources) {
    this.#sources = sources;
  }

  respondTo(request: ThreadRequest): Promise<ThreadResponse> {
    return new Promise((resolve) => {
      this.#turns.add(() => resolve(this.#respond(request)));
    });
  }

  async #respond(request: ThreadRequest): Promise<ThreadResponse> {
    try {
      if (request.of === 'pck-chain') {
        const pem = await this.#sources.collateral.getPckChain?.(request.request, request.sender);
        return { of: 'pck-chain', pem: pem ?? null };
      }
      return request.of === 'collateral' ? await this.#collateral(request) : await this.#published(request);
    } catch (error) {
      if (error === UNFETCHED) return { of: 'unfetched' };
      return { of: 'failure', error: packError(error) };
    }
  }

  async #collateral({ request, held, genuine }: Extract<ThreadRequest, { of: 'collateral' }>): Promise<ThreadResponse> {
    const vouch = (): void => {
      if (!genuine) throw UNFETCHED;
    };
    const collateral = await this.#sources.collateral.getCollateral(request, vouch);
    const edition = this.#editionOf(collateralKey(request), collateral);
    return { of: 'collateral', edition, collateral: edition === held ? null : collateral };
  }

  #editionOf(key: string, collateral: QuoteCollateral): number {
    const known = this.#editions.get(key);
    if (known !== undefined && sameCollateral(known.collateral, collateral)) return known.number;
    this.#editions.set(key, { number: ++this.#lastEdition, collateral });
    return this.#lastEdition;
  }

  async #published({ url, published, sender }: Extract<ThreadRequest, { of: 'published' }>): Promise<ThreadResponse> {
    if (published === 'certificate' || published === 'crl') allowedUrl(this.#sources.certificates, url);
    return { of: 'published', body: await this.#sources.certificates.fetch(url, published, sender) };
  }
}
