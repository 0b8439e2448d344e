import { FormatError, tryRead } from '../../../lib/errors/format-error.ts';
import type { ChainConfig } from '../../config/chain-config.ts';
import { type Call, type Hex, revertReason } from './abi.ts';
import { SharedResults } from './shared-results.ts';
import { couldNotAsk, type Quorum } from './quorum.ts';
import { type Header, readBytes, readCall } from './votes.ts';

/** Over twenty times what upstream's contracts need. Fixed, so that all endpoints run the same call. */
const GAS = `0x${(2_000_000).toString(16)}`;

/** The code of an account that delegates to a contract begins with this (EIP-7702). */
const DELEGATION = '0xef0100';

/** The two blocks that decide; they may be the same. */
export interface View {
  readonly config: ChainConfig;
  readonly head: Block;
  readonly confirmed: Block;
}

/** Whose word a block takes: that of one endpoint, or of a quorum. */
export type Witness = Pick<Quorum, 'agreed'>;

/** What a call did. `reason` is "" for a revert without data. */
export type Outcome<T> =
  | { readonly kind: 'returned'; readonly value: T }
  | { readonly kind: 'reverted' | 'malformed'; readonly reason: string };

/** The state at one block hash, which never changes. Methods throw what the witness throws. */
export class Block {
  readonly header: Header;
  readonly #witness: Witness;
  readonly #results: SharedResults;
  readonly #at: object;

  constructor(header: Header, witness: Witness, now: () => number) {
    this.header = header;
    this.#witness = witness;
    this.#results = new SharedResults(now);
    this.#at = { blockHash: header.hash, requireCanonical: true };
  }

  call<T>(to: Hex, call: Call<T>): Promise<Outcome<T>> {
    return this.#results.get(to + call.data, async (): Promise<Outcome<T>> => {
      const { reverted, data } = await this.#witness.agreed(this.#subject(call), (endpoint, isAwaited) =>
        endpoint.ask('eth_call', [{ to, data: call.data, gas: GAS }, this.#at], readCall, isAwaited),
      );
      if (reverted) return { kind: 'reverted', reason: revertReason(data) };
      const value = tryRead(() => call.decode(data));
      return value instanceof FormatError ? { kind: 'malformed', reason: value.message } : { kind: 'returned', value };
    });
  }

  /** The result of a function that the contract must have. */
  async read<T>(to: Hex, call: Call<T>): Promise<T> {
    const outcome = await this.call(to, call);
    if (outcome.kind === 'returned') return outcome.value;
    throw couldNotAsk(`${this.#subject(call)} failed in ${to}: ${outcome.reason || 'no such function'}`);
  }

  /** The same, or null where the contract lacks the function: that reverts without data. */
  async readIfPresent<T>(to: Hex, call: Call<T>): Promise<T | null> {
    const outcome = await this.call(to, call);
    return outcome.kind === 'reverted' && outcome.reason === '' ? null : this.read(to, call);
  }

  /** For addresses of any kind: null however the call fails. */
  async probe<T>(to: Hex, call: Call<T>): Promise<T | null> {
    const outcome = await this.call(to, call);
    return outcome.kind === 'returned' ? outcome.value : null;
  }

  async hasCode(address: Hex): Promise<boolean> {
    return (await this.accountKind(address)) !== 'key';
  }

  /** A delegated account has code, and still obeys its key. */
  accountKind(address: Hex): Promise<'key' | 'delegated' | 'contract'> {
    return this.#results.get(address, () =>
      this.#witness.agreed(`the code of ${address}`, (endpoint, isAwaited) =>
        endpoint.ask('eth_getCode', [address, this.#at], (response) => kindOf(readBytes(response)), isAwaited),
      ),
    );
  }

  #subject({ signature }: Call): string {
    return `${signature.split('(')[0]} at block ${this.header.number}`;
  }
}

function kindOf(code: Hex): 'key' | 'delegated' | 'contract' {
  if (code === '0x') return 'key';
  return code.startsWith(DELEGATION) ? 'delegated' : 'contract';
}
