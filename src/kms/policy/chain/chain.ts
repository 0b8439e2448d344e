import type { ChainConfig } from '../../config/chain-config.ts';
import { HttpClient } from '../../../http/client/client.ts';
import { SYSTEM_TIMING, type Timing } from '../../../lib/async/timing.ts';
import { Allowance } from './allowance.ts';
import { FAILURE_MS } from './shared-results.ts';
import { Endpoint, type Line } from './endpoint.ts';
import { ChainOutage, Quorum } from './quorum.ts';
import { type Agreement, type Question, Round } from './round.ts';
import { Voter } from './voter.ts';

/** Milliseconds for which a head is used, counted from the request for it. */
const HEAD_MS = 1_000;
const RETRY_MS = FAILURE_MS + 50;

export interface ChainSurroundings {
  readonly timing?: Timing;
  /** Unix seconds. */
  readonly clock?: () => number;
  /** Has the providers' keys; by default that of the process. */
  readonly environment?: NodeJS.ProcessEnv;
  /** Milliseconds for which a rate limit is waited out; by default within the timeout. */
  readonly waitMs?: number;
}

/** Follows a chain through a quorum of endpoints (spec/chain.md section 2.1). Sends nothing while nobody asks. */
export class Chain {
  readonly config: ChainConfig;
  readonly quorum: Quorum;
  /** By endpoint. */
  readonly voters: readonly Voter[];
  /** By endpoint; none where requests are not limited. */
  readonly allowances: readonly Allowance[];
  /** By endpoint. */
  readonly lines: readonly Line[];
  readonly now = (): number => this.#timing.now();
  readonly #closing = new AbortController();
  /** Aborts at `close`. */
  readonly closed: AbortSignal = this.#closing.signal;
  readonly #surroundings: ChainSurroundings;
  readonly #timing: Timing;
  #last: { readonly at: number; readonly round: Round } | null = null;

  /** @param unlimited see `withAllowances` */
  constructor(config: ChainConfig, surroundings: ChainSurroundings = {}, unlimited?: Chain) {
    const { timing = SYSTEM_TIMING, clock = () => Date.now() / 1000, environment = process.env, waitMs } = surroundings;
    this.config = config;
    this.#surroundings = surroundings;
    this.lines =
      unlimited?.lines ??
      config.rpcUrls.map((url) => ({
        http: new HttpClient(undefined, config.providerCas.get(url)),
        counts: { requests: 0, failures: 0, dissents: 0 },
        certificateRefusal: null,
      }));
    this.allowances = unlimited === undefined ? [] : config.rpcUrls.map(() => new Allowance(this.now));
    this.#timing = timing;
    const endpoints = config.rpcUrls.map((url, index) => {
      const [line, allowance] = [this.lines[index] as Line, this.allowances[index]];
      return new Endpoint(url, config, { line, timing, environment, waitMs, allowance, closed: this.closed });
    });
    this.quorum = new Quorum(endpoints, config.quorum);
    this.voters = endpoints.map((endpoint) => new Voter(endpoint, config, clock, this.now));
  }

  /**
   * A second reader whose requests are limited. It shares connections and counters, but no results: none of its limits
   * or failures reaches this one.
   */
  withAllowances(): Chain {
    return new Chain(this.config, this.#surroundings, this);
  }

  /** The answer that a quorum gives at present. @throws as `Round.agreed` */
  agreed<T>(question: Question<T>): Promise<Agreement<T>> {
    return this.with((round) => round.agreed(question));
  }

  /** Runs `read` on the present blocks, and after a quick outage on new ones. */
  with<T>(read: (round: Round) => Promise<T>): Promise<T> {
    return this.retrying((isRetry) => read(this.#round(isRetry ? FAILURE_MS : HEAD_MS)));
  }

  /**
   * Runs `attempt` once more after a quick outage. A block may have been replaced, or a change may have reached only one
   * of two endpoints.
   */
  async retrying<T>(attempt: (isRetry: boolean) => Promise<T>): Promise<T> {
    const started = this.now();
    try {
      return await attempt(false);
    } catch (error) {
      if (!(error instanceof ChainOutage) || this.now() - started > this.config.timeoutMs / 2) throw error;
      await this.#timing.sleep(RETRY_MS);
      return attempt(true);
    }
  }

  /** Asks each endpoint for its present blocks. */
  newRound(): Round {
    const views = this.voters.map((voter) => voter.findView());
    return new Round(this.quorum, views, this.now);
  }

  /** The blocks of another reader's round, to be asked about through this one. */
  adopted({ views }: Round): Round {
    const own = views.map(async (view, index) => {
      const { head, confirmed } = await view;
      return (this.voters[index] as Voter).viewOf(head.header, confirmed.header);
    });
    return new Round(this.quorum, own, this.now);
  }

  /** Makes the next `with` ask for the present blocks. */
  forgetRound(): void {
    this.#last = null;
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.all(this.lines.map(({ http }) => http.close()));
  }

  #round(maxAgeMs: number): Round {
    const at = this.now();
    if (this.#last === null || at - this.#last.at >= maxAgeMs) this.#last = { at, round: this.newRound() };
    return this.#last.round;
  }
}
