import { BoundedMap } from '../../../lib/async/bounded-map.ts';
import type { ChainConfig } from '../../config/chain-config.ts';
import { Block, type View, type Witness } from './block.ts';
import type { Endpoint } from './endpoint.ts';
import { type Header, NoVote, readHeader } from './votes.ts';

/** One endpoint, read at its own blocks (spec/chain.md section 2.1). Methods throw NoVote, and so do those of its blocks. */
export class Voter {
  readonly endpoint: Endpoint;
  readonly #config: ChainConfig;
  readonly #clock: () => number;
  readonly #now: () => number;
  readonly #blocks = new BoundedMap<Block>({ capacity: 4, maxKeyLength: 66 });
  readonly #witness: Witness = { agreed: (_subject, ask) => ask(this.endpoint, () => true) };

  /** @param clock Unix seconds. @param now milliseconds that never go back */
  constructor(endpoint: Endpoint, config: ChainConfig, clock: () => number, now: () => number) {
    this.endpoint = endpoint;
    this.#config = config;
    this.#clock = clock;
    this.#now = now;
  }

  /** Asks for its present blocks. */
  async findView(): Promise<View> {
    const { head, tagged } = await this.findHeaders();
    const number = Math.max(0, tagged.number - this.#config.confirmations);
    return this.viewOf(head, number === tagged.number ? tagged : await headerAt(this.endpoint, number));
  }

  /** Its head, and its block of `block_tag`. */
  async findHeaders(): Promise<{ readonly head: Header; readonly tagged: Header }> {
    const { blockTag } = this.#config;
    const latest = this.#latest();
    const [head, tagged] = await Promise.all([
      latest,
      blockTag === 'latest' ? latest : this.endpoint.ask('eth_getBlockByNumber', [blockTag, false], readHeader),
    ]);
    // The two answers may come from different nodes, and the provider has seen all that the newer one has.
    return { head: tagged.number > head.number ? tagged : head, tagged };
  }

  viewOf(head: Header, confirmed: Header): View {
    const blockOf = (header: Header): Block =>
      this.#blocks.getOrCreate(header.hash, () => new Block(header, this.#witness, this.#now));
    return { config: this.#config, head: blockOf(head), confirmed: blockOf(confirmed) };
  }

  #latest(): Promise<Header> {
    return this.endpoint.ask('eth_getBlockByNumber', ['latest', false], (response) => {
      const header = readHeader(response);
      const [age, limit] = [this.#clock() - header.timestamp, this.#config.maxBlockAgeSeconds];
      if (age > limit)
        throw new NoVote(`the head, block ${header.number}, is ${Math.ceil(age)} s old (max_block_age is ${limit} s)`);
      return header;
    });
  }
}

/** Waits a moment for a block that the endpoint does not have yet. @throws NoVote */
export function headerAt(endpoint: Endpoint, number: number, isAwaited?: () => boolean): Promise<Header> {
  const read = (response: unknown): Header => {
    const header = readHeader(response);
    if (header.number !== number) throw new NoVote(`asked for block ${number}, got block ${header.number}`);
    return header;
  };
  return endpoint.ask('eth_getBlockByNumber', [`0x${number.toString(16)}`, false], read, isAwaited);
}
