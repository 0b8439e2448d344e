import { type AbiValue, type Call, contractFunction, type Hex } from '../../kms/policy/chain/abi.js';
import type { Chain, View } from '../../kms/policy/chain/chain.js';
import { PolicyError } from '../../lib/errors/policy-error.js';
import { CommandError } from '../../lib/errors/command-error.js';

export interface Finding {
  /** `missing` and `listed` come with a transaction; `pending` waits for confirmation. */
  readonly status: 'ok' | 'warning' | 'pending' | 'missing' | 'listed' | 'failed';
  readonly subject: string;
  readonly says: string;
}

export interface Step {
  readonly by: 'owner' | 'pendingOwner' | 'anybody';
  readonly to: Hex;
  readonly call: Call;
}

/** What a command has found at one pair of blocks, and the calls that would change it. */
export class Plan {
  readonly view: View;
  readonly findings: Finding[] = [];
  readonly steps: Step[] = [];
  /** Operations that must not run. */
  readonly cancellations: { readonly timelock: Hex; readonly id: Hex }[] = [];

  constructor(view: View) {
    this.view = view;
  }

  note(status: Finding['status'], subject: string, says: string): void {
    this.findings.push({ status, subject, says });
  }

  add(by: Step['by'], to: Hex, signature: string, ...args: AbiValue[]): void {
    this.steps.push({ by, to, call: contractFunction(signature)(...args) });
  }

  /** Notes what a getter says about an entry. @returns true when the entry has to be added */
  async lacks(to: Hex, getter: Call<boolean>, subject: string, entry: string): Promise<boolean> {
    const [atHead, isConfirmed] = await Promise.all([
      this.view.head.probe(to, getter),
      this.view.confirmed.probe(to, getter),
    ]);
    if (atHead === null) this.note('failed', subject, ownRules(to));
    else if (!atHead) this.note('missing', subject, entry);
    else if (isConfirmed === true) this.note('ok', subject, entry);
    else this.note('pending', subject, `${entry}: not confirmed yet`);
    return atHead === false;
  }
}

export function ownRules(contract: Hex): string {
  return `${contract} has no such list; a contract with rules of its own needs its own tools`;
}

export async function usingChain<T>(chain: Chain, work: (chain: Chain) => Promise<T>): Promise<T> {
  try {
    return await work(chain).finally(() => chain.close());
  } catch (error) {
    throw error instanceof PolicyError ? new CommandError('UNAVAILABLE', error.message) : error;
  }
}
