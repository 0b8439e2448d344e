import { setImmediate as nextTurn } from 'node:timers/promises';
import type { AttestInTurn } from '../attestation/evidence/evidence-source.ts';
import { outcomeOf } from '../attester/quote-outcome.ts';
import { ChallengeTree, type InclusionProof, siteReportData } from '../lib/crypto/site-statement.ts';
import { abandoned } from '../lib/errors/evidence-source-error.ts';
import { type AttestationPage, page, type PageFacts, tooMuchAsked } from './attestation-page.ts';
import { forSite } from './requester.ts';
import type { SitePlaces } from './site-places.ts';

/** The answer to one site challenge (spec/signed-data.md section 6). */
export interface SitePage {
  /** One object for all callers of a batch, without a challenge. */
  readonly shared: AttestationPage;
  readonly proof: InclusionProof;
}

export interface SitePageOptions extends PageFacts {
  readonly attestInTurn: AttestInTurn;
  readonly places: SitePlaces;
  /** Milliseconds, monotonic. */
  readonly now: () => number;
}

/**
 * `peer` is the key for the limits. A caller whose `signal` aborts leaves its batch.
 * @throws RateLimitedError without a place; EvidenceSourceError
 */
export type GetSitePage = (challenge: Uint8Array, peer: string, signal: AbortSignal) => Promise<SitePage>;

interface Visitor {
  readonly challenge: Uint8Array;
  readonly resolve: (page: SitePage) => void;
  readonly reject: (error: unknown) => void;
}

/** The callers of one quote. */
interface Batch {
  readonly visitors: Set<Visitor>;
  /** Aborted when the last of them leaves before the quote has begun. */
  readonly wanted: AbortController;
}

/** Responses that are written in one turn of the event loop. All at once would hold up other calls, and fill the memory. */
const ANSWERS_PER_TURN = 16;

/**
 * Statements of the site without keys: only the application knows those, and a stranger must not name any.
 *
 * A batch takes callers until its turn at the device begins. So one batch at most is at the device, and one waits.
 */
export function createSitePage(options: SitePageOptions): GetSitePage {
  const { attestInTurn, places, now } = options;
  let open: Batch | null = null;
  let batches = 0;
  const close = (batch: Batch): void => {
    if (open === batch) open = null;
  };

  async function attest(batch: Batch): Promise<(index: number) => SitePage> {
    let tree!: ChallengeTree;
    let begunAt = 0;
    const reportData = (): Uint8Array => {
      close(batch);
      begunAt = now();
      tree = new ChallengeTree([...batch.visitors].map(({ challenge }) => challenge));
      return siteReportData([], tree.root);
    };
    const attestation = await attestInTurn(reportData, forSite(++batches, batch.wanted.signal));
    const shared = page(attestation, new Uint8Array(), now() - begunAt, options);
    return (index) => ({ shared, proof: tree.proofOf(index) });
  }

  async function serve(batch: Batch): Promise<void> {
    const outcome = await outcomeOf(() => attest(batch));
    close(batch);
    for (const [index, { resolve, reject }] of [...batch.visitors].entries()) {
      if (index > 0 && index % ANSWERS_PER_TURN === 0) await nextTurn();
      if (outcome.ok) resolve(outcome.value(index));
      else reject(outcome.error);
    }
  }

  function join(visitor: Visitor, signal: AbortSignal): void {
    const batch = (open ??= { visitors: new Set(), wanted: new AbortController() });
    signal.addEventListener('abort', () => {
      visitor.reject(abandoned(signal.reason));
      // Once the tree is built, the others' places in it must not move.
      if (open !== batch) return;
      batch.visitors.delete(visitor);
      if (batch.visitors.size > 0) return;
      close(batch);
      batch.wanted.abort();
    });
    batch.visitors.add(visitor);
    if (batch.visitors.size === 1) void serve(batch);
  }

  return async (challenge, peer, signal) => {
    if (signal.aborted) throw abandoned(signal.reason);
    if (!places.take(peer)) throw tooMuchAsked(1);
    try {
      return await new Promise<SitePage>((resolve, reject) => join({ challenge, resolve, reject }, signal));
    } finally {
      places.giveBack(peer);
    }
  };
}
