import { PolicyError } from '../../../lib/errors/policy-error.ts';
import type { Endpoint } from './endpoint.ts';

/** No decision. Callers see the reason. */
export class ChainOutage extends PolicyError {
  readonly reason: string;

  constructor(reason: string) {
    super('BACKEND_CHAIN_UNAVAILABLE', `could not ask the chain: ${reason}`);
    this.reason = reason;
  }
}

export function couldNotAsk(reason: string): PolicyError {
  return new ChainOutage(reason);
}

/** @param isAwaited false once the other endpoints have decided */
export type Ask<T> = (endpoint: Endpoint, isAwaited: () => boolean) => Promise<T>;

/** Asks all endpoints and waits for no more than are needed. Methods throw `couldNotAsk`. */
export class Quorum {
  readonly endpoints: readonly Endpoint[];
  readonly #needed: number;

  constructor(endpoints: readonly Endpoint[], needed: number) {
    this.endpoints = endpoints;
    this.#needed = needed;
  }

  /** The vote that enough endpoints give. Votes are compared as JSON. */
  async agreed<T>(subject: string, ask: Ask<T>): Promise<T> {
    const [vote] = await this.camp(subject, ask, (answer) => answer);
    return vote as T;
  }

  /** The answers of the first endpoints that are enough, and have the same vote. */
  camp<T>(subject: string, ask: Ask<T>, voteOf: (answer: T) => unknown): Promise<readonly T[]> {
    const camps = new Map<string, { readonly endpoint: Endpoint; readonly answer: T }[]>();
    const failures: string[] = [];
    let [pending, largest] = [this.endpoints.length, 0];
    const isAwaited = (): boolean => largest < this.#needed && largest + pending >= this.#needed;
    return new Promise((resolve, reject) => {
      const count = async (endpoint: Endpoint): Promise<void> => {
        try {
          const answer = await ask(endpoint, isAwaited);
          const key = JSON.stringify(voteOf(answer));
          const camp = [...(camps.get(key) ?? []), { endpoint, answer }];
          camps.set(key, camp);
          largest = Math.max(largest, camp.length);
          if (camp.length === this.#needed) resolve(camp.map((member) => member.answer));
        } catch (error) {
          failures.push((error as Error).message);
        }
        pending--;
        if (largest + pending < this.#needed) {
          const names = [...camps.values()].map((camp) => camp.map((member) => member.endpoint.origin).join(', '));
          reject(this.missed(subject, names.length > 1 ? [names.join(' differs from '), ...failures] : failures));
        } else if (pending === 0) {
          for (const member of [...camps.values()].filter((camp) => camp.length < largest).flat())
            member.endpoint.counts.dissents++;
        }
      };
      for (const endpoint of this.endpoints) void count(endpoint);
    });
  }

  missed(subject: string, reasons: readonly string[]): PolicyError {
    return couldNotAsk(`no quorum (${this.#needed} of ${this.endpoints.length}) on ${subject}: ${reasons.join('; ')}`);
  }
}
