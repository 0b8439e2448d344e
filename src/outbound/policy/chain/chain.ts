import { BoundedMap } from '../../../cache/bounded-map.js';
import type { ChainConfig } from '../../../config/chain-config.js';
import { PolicyError } from '../../../errors/policy-error.js';
import { HttpClient } from '../../http/client.js';
import { SYSTEM_TIMING, type Timing } from '../../timing.js';
import { Answers, FAILURE_MS } from './answers.js';
import { Block } from './block.js';
import { Endpoint } from './endpoint.js';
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
  readonly answers: Answers;
}

export interface ChainClocks {
  readonly timing?: Timing;
  /** Unix seconds. */
  readonly clock?: () => number;
}

/** Follows a chain through a quorum of endpoints (spec/chain.md section 2.1). Sends nothing while nobody asks. */
export class Chain {
  readonly config: ChainConfig;
  readonly quorum: Quorum;
  readonly #http = new HttpClient();
  readonly #blocks = new BoundedMap<Block>({ capacity: 4, maxKeyLength: 66 });
  readonly #timing: Timing;
  readonly #clock: () => number;
  readonly #now = (): number => this.#timing.now();
  #last: { readonly at: number; readonly view: Promise<View> } | null = null;
  #highestTagged = 0;

  constructor(config: ChainConfig, { timing = SYSTEM_TIMING, clock = () => Date.now() / 1000 }: ChainClocks = {}) {
    this.config = config;
    this.#timing = timing;
    this.#clock = clock;
    const endpoints = config.rpcUrls.map((url) => new Endpoint(url, config, this.#http, this.#now));
    this.quorum = new Quorum(endpoints, config.quorum, timing);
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
      const mistake = this.#ageMistake(header);
      if (mistake !== null) throw new NoVote(mistake);
      return header;
    });
  }

  close(): Promise<void> {
    return this.#http.close();
  }

  #view(maxAgeMs: number): Promise<View> {
    const at = this.#now();
    if (this.#last === null || at - this.#last.at >= maxAgeMs) this.#last = { at, view: this.#findView() };
    return this.#last.view;
  }

  async #findView(): Promise<View> {
    const { config, quorum } = this;
    const { blockTag, confirmations } = config;
    const heads = quorum.reached('the head', (endpoint) => this.headOf(endpoint));
    const [head, tagged] = await Promise.all([
      heads.then((reached) => this.#block(reached)),
      blockTag === 'latest'
        ? heads
        : quorum.reached(`the ${blockTag} block`, (endpoint) => headerOf(endpoint, blockTag)),
    ]);
    const mistake = this.#ageMistake(head.header);
    if (mistake !== null) throw couldNotAsk(mistake);
    // A tag has no age limit. If it could go back, one endpoint could make a retired epoch current while another is slow.
    this.#highestTagged = Math.min(head.header.number, Math.max(this.#highestTagged, tagged.number));
    const number = Math.max(0, this.#highestTagged - confirmations);
    const confirmed = number === head.header.number ? head : await this.#block({ ...tagged, number });
    return { config, head, confirmed, answers: new Answers(this.#now) };
  }

  async #block({ number, headers }: Reached): Promise<Block> {
    const given = [...headers.values()].filter((header) => header.number === number);
    const equals = (a: Header) => given.filter((b) => a.hash === b.hash && a.timestamp === b.timestamp);
    const header =
      given.find((one) => equals(one).length >= this.config.quorum) ??
      (await this.quorum.agreed(`block ${number}`, async (endpoint) => {
        const known = headers.get(endpoint);
        return known?.number === number ? known : headerOf(endpoint, `0x${number.toString(16)}`);
      }));
    if (header.number !== number) throw couldNotAsk(`asked for block ${number}, got block ${header.number}`);
    return this.#blocks.getOrCreate(header.hash, () => new Block(header, this.quorum, this.#now));
  }

  #ageMistake({ number, timestamp }: Header): string | null {
    const age = this.#clock() - timestamp;
    const limit = this.config.maxBlockAgeSeconds;
    return age > limit ? `the head, block ${number}, is ${Math.ceil(age)} s old (max_block_age is ${limit} s)` : null;
  }
}

function headerOf(endpoint: Endpoint, block: string): Promise<Header> {
  return endpoint.ask('eth_getBlockByNumber', [block, false], readHeader);
}
