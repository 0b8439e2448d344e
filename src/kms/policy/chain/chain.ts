import { BoundedMap } from '../../../lib/async/bounded-map.js';
import type { ChainConfig } from '../../config/chain-config.js';
import { PolicyError } from '../../../lib/errors/policy-error.js';
import { HttpClient } from '../../../http/client/client.js';
import { SYSTEM_TIMING, type Timing } from '../../../lib/async/timing.js';
import { Allowance } from './allowance.js';
import { SharedResults, FAILURE_MS } from './shared-results.js';
import { Block } from './block.js';
import { Endpoint, type Line } from './endpoint.js';
import { couldNotAsk, Quorum, type Reached } from './quorum.js';
import { type Header, NoVote, readHeader } from './votes.js';

/** Milliseconds for which a head is used, counted from the request for it. */
const HEAD_MS = 1_000;
const RETRY_MS = FAILURE_MS + 50;

/** The two blocks that decide; they may be the same. */
export interface View {
  readonly config: ChainConfig;
  readonly head: Block;
  readonly confirmed: Block;
  /** For results that depend on both. */
  readonly results: SharedResults;
}

export interface ChainSurroundings {
  readonly timing?: Timing;
  /** Unix seconds. */
  readonly clock?: () => number;
  /** Has the providers' keys; by default that of the process. */
  readonly environment?: NodeJS.ProcessEnv;
  /** Milliseconds for which a rate limit is waited out; by default within the timeout. */
  readonly waitMs?: number;
  /** Waits for slow endpoints, so that a stuck one cannot choose the blocks. A KMS, whose callers wait, gives them 300 ms. */
  readonly isPatient?: boolean;
}

/** Follows a chain through a quorum of endpoints (spec/chain.md section 2.1). Sends nothing while nobody asks. */
export class Chain {
  readonly config: ChainConfig;
  readonly quorum: Quorum;
  /** By endpoint; none where requests are not limited. */
  readonly allowances: readonly Allowance[];
  /** By endpoint. */
  readonly lines: readonly Line[];
  readonly #surroundings: ChainSurroundings;
  readonly #blocks = new BoundedMap<Block>({ capacity: 4, maxKeyLength: 66 });
  readonly #timing: Timing;
  readonly #clock: () => number;
  readonly #now = (): number => this.#timing.now();
  #last: { readonly at: number; readonly view: Promise<View> } | null = null;
  readonly #tagged: { highest: number };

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
    this.#tagged = unlimited === undefined ? { highest: 0 } : unlimited.#tagged;
    this.allowances = unlimited === undefined ? [] : config.rpcUrls.map(() => new Allowance(this.#now));
    this.#timing = timing;
    this.#clock = clock;
    const endpoints = config.rpcUrls.map((url, index) => {
      const [line, allowance] = [this.lines[index] as Line, this.allowances[index]];
      return new Endpoint(url, config, { line, timing, environment, waitMs, allowance });
    });
    this.quorum = new Quorum(endpoints, config.quorum, timing, surroundings.isPatient);
  }

  /**
   * A second reader whose requests are limited. It shares connections, counters and the highest confirmed block, but
   * no results: none of its limits or failures reaches this one.
   */
  withAllowances(): Chain {
    return new Chain(this.config, this.#surroundings, this);
  }

  /**
   * Runs `read` on the present blocks. After a quick failure it runs once more on new ones: a block may have been
   * replaced, or may not have reached all nodes of a provider.
   * @throws PolicyError BACKEND_CHAIN_UNAVAILABLE, and what `read` throws
   */
  async with<T>(read: (view: View) => Promise<T>): Promise<T> {
    const started = this.#now();
    try {
      return await read(await this.#view(HEAD_MS));
    } catch (error) {
      const isOutage = error instanceof PolicyError && error.code === 'BACKEND_CHAIN_UNAVAILABLE';
      if (!isOutage || this.#now() - started > this.config.timeoutMs / 2) throw error;
      await this.#timing.sleep(RETRY_MS);
      return read(await this.#view(FAILURE_MS));
    }
  }

  /** One endpoint's head. @throws NoVote, also when it is too old */
  headOf(endpoint: Endpoint): Promise<Header> {
    return endpoint.ask('eth_getBlockByNumber', ['latest', false], (response) => {
      const header = readHeader(response);
      const problem = this.#ageProblem(header);
      if (problem !== null) throw new NoVote(problem);
      return header;
    });
  }

  /** The state at blocks that a quorum has named. */
  viewOf(head: Header, confirmed: Header): View {
    const blockOf = (header: Header): Block =>
      this.#blocks.getOrCreate(header.hash, () => new Block(header, this.quorum, this.#now));
    return {
      config: this.config,
      head: blockOf(head),
      confirmed: blockOf(confirmed),
      results: new SharedResults(this.#now),
    };
  }

  /** Makes the next `with` ask for the present blocks. */
  forgetView(): void {
    this.#last = null;
  }

  async close(): Promise<void> {
    await Promise.all(this.lines.map(({ http }) => http.close()));
  }

  #view(maxAgeMs: number): Promise<View> {
    const at = this.#now();
    if (this.#last === null || at - this.#last.at >= maxAgeMs) this.#last = { at, view: this.findView() };
    return this.#last.view;
  }

  /** Asks for the present blocks. @throws PolicyError BACKEND_CHAIN_UNAVAILABLE */
  async findView(): Promise<View> {
    const { config, quorum } = this;
    const { blockTag, confirmations } = config;
    const heads = quorum.reached('the head', (endpoint) => this.headOf(endpoint));
    const [head, tagged] = await Promise.all([
      heads.then((reached) => this.#agreedHeader(reached)),
      blockTag === 'latest'
        ? heads
        : quorum.reached(`the ${blockTag} block`, (endpoint) => headerOf(endpoint, blockTag)),
    ]);
    const problem = this.#ageProblem(head);
    if (problem !== null) throw couldNotAsk(problem);
    // A tag has no age limit. If it could go back, one endpoint could make a retired epoch current while another is slow.
    this.#tagged.highest = Math.min(head.number, Math.max(this.#tagged.highest, tagged.number));
    const number = Math.max(0, this.#tagged.highest - confirmations);
    return this.viewOf(head, number === head.number ? head : await this.#agreedHeader({ ...tagged, number }));
  }

  async #agreedHeader({ number, headers }: Reached): Promise<Header> {
    const given = [...headers.values()].filter((header) => header.number === number);
    const equals = (a: Header) => given.filter((b) => a.hash === b.hash && a.timestamp === b.timestamp);
    const header =
      given.find((one) => equals(one).length >= this.config.quorum) ??
      (await this.quorum.agreed(`block ${number}`, async (endpoint, isAwaited) => {
        const known = headers.get(endpoint);
        return known?.number === number ? known : headerOf(endpoint, `0x${number.toString(16)}`, isAwaited);
      }));
    if (header.number !== number) throw couldNotAsk(`asked for block ${number}, got block ${header.number}`);
    return header;
  }

  #ageProblem({ number, timestamp }: Header): string | null {
    const age = this.#clock() - timestamp;
    const limit = this.config.maxBlockAgeSeconds;
    return age > limit ? `the head, block ${number}, is ${Math.ceil(age)} s old (max_block_age is ${limit} s)` : null;
  }
}

function headerOf(endpoint: Endpoint, block: string, isAwaited = () => false): Promise<Header> {
  return endpoint.ask('eth_getBlockByNumber', [block, false], readHeader, isAwaited);
}
