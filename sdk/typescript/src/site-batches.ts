// Answers all site challenges that wait with one piece of evidence.
import { DstackError } from './dstack-error.ts';
import { takePlace } from './site-places.ts';
import { type Site, type SiteStatement, siteStatement } from './site-statement.ts';

export interface SharedEvidence<Evidence> {
  /** The same object for all callers of a batch. */
  readonly evidence: Evidence;
  readonly site: Site;
}

interface Caller<Evidence> {
  readonly challenge: string;
  resolve(answer: SharedEvidence<Evidence>): void;
  reject(error: unknown): void;
}

/** All endpoints of a process take turns, so that the application's own call waits for one shared quote at most. */
let lastTurn = Promise.resolve();

export class SiteBatches<Evidence> {
  readonly #keys: () => Promise<readonly string[]>;
  readonly #attest: (statement: SiteStatement) => Promise<Evidence>;
  readonly #waiting = new Set<Caller<Evidence>>();
  #hasTurn = false;

  constructor(keys: () => Promise<readonly string[]>, attest: (statement: SiteStatement) => Promise<Evidence>) {
    this.#keys = keys;
    this.#attest = attest;
  }

  /**
   * @param challenge in hex
   * @param hungUp settles if the caller leaves
   * @returns null for a caller who has left
   */
  async answer(challenge: string, address: string, hungUp: Promise<null>): Promise<SharedEvidence<Evidence> | null> {
    const giveBack = takePlace(address);
    if (giveBack === null) throw new DstackError('RESOURCE_EXHAUSTED', 'too many challenges are waiting');
    let caller!: Caller<Evidence>;
    const answered = new Promise<SharedEvidence<Evidence>>((resolve, reject) => {
      caller = { challenge, resolve, reject };
    });
    this.#waiting.add(caller);
    if (!this.#hasTurn) lastTurn = lastTurn.then(() => this.#answerWaiting());
    this.#hasTurn = true;
    try {
      return await Promise.race([answered, hungUp]);
    } finally {
      this.#waiting.delete(caller);
      giveBack();
    }
  }

  async #answerWaiting(): Promise<void> {
    const callers = [...this.#waiting];
    this.#waiting.clear();
    this.#hasTurn = false;
    if (callers.length === 0) return;
    try {
      const challenges = callers.map(({ challenge }) => challenge);
      const statement = siteStatement(await this.#keys(), challenges);
      const evidence = await this.#attest(statement);
      for (const [index, caller] of callers.entries()) caller.resolve({ evidence, site: statement.siteOf(index) });
    } catch (error) {
      for (const caller of callers) caller.reject(error);
    }
  }
}
