import { PolicyError } from '../../../lib/errors/policy-error.js';
import type { Timing } from '../../../lib/async/timing.js';
import type { Endpoint } from './endpoint.js';
import type { Header } from './votes.js';

/** Milliseconds to wait for the remaining endpoints, when they could still name a newer block. */
const GRACE_MS = 300;

/** No decision. Callers see the reason. */
export function couldNotAsk(reason: string): PolicyError {
  return new PolicyError('BACKEND_CHAIN_UNAVAILABLE', `could not ask the chain: ${reason}`);
}

/** Asks all endpoints and waits for no more than are needed. Methods throw `couldNotAsk`. */
export class Quorum {
  readonly endpoints: readonly Endpoint[];
  readonly #needed: number;
  readonly #timing: Timing;
  readonly #isPatient: boolean;

  /** @param isPatient waits until each endpoint that could name a newer block has answered or failed */
  constructor(endpoints: readonly Endpoint[], needed: number, timing: Timing, isPatient = false) {
    this.#isPatient = isPatient;
    this.endpoints = endpoints;
    this.#needed = needed;
    this.#timing = timing;
  }

  /** The vote that enough endpoints give. Votes are compared as JSON. */
  agreed<T>(subject: string, ask: (endpoint: Endpoint, isAwaited: () => boolean) => Promise<T>): Promise<T> {
    const camps = new Map<string, Endpoint[]>();
    const failures: string[] = [];
    let [pending, largest] = [this.endpoints.length, 0];
    const isAwaited = (): boolean => largest < this.#needed && largest + pending >= this.#needed;
    return new Promise((resolve, reject) => {
      const count = async (endpoint: Endpoint): Promise<void> => {
        try {
          const vote = await ask(endpoint, isAwaited);
          const key = JSON.stringify(vote);
          const camp = [...(camps.get(key) ?? []), endpoint];
          camps.set(key, camp);
          largest = Math.max(largest, camp.length);
          if (camp.length === this.#needed) resolve(vote);
        } catch (error) {
          failures.push((error as Error).message);
        }
        pending--;
        if (largest + pending < this.#needed) {
          const names = [...camps.values()].map((camp) => camp.map(({ origin }) => origin).join(', '));
          reject(this.#missed(subject, names.length > 1 ? [names.join(' differs from '), ...failures] : failures));
        } else if (pending === 0) {
          for (const { counts } of [...camps.values()].filter((camp) => camp.length < largest).flat())
            counts.dissents++;
        }
      };
      for (const endpoint of this.endpoints) void count(endpoint);
    });
  }

  /** The highest block number that enough endpoints have reached, and the headers that they gave. */
  reached(subject: string, ask: (endpoint: Endpoint) => Promise<Header>): Promise<Reached> {
    const headers = new Map<Endpoint, Header>();
    const failures: string[] = [];
    const highest = (rank: number): number =>
      [...headers.values()].map(({ number }) => number).sort((a, b) => b - a)[rank - 1] ?? 0;
    return new Promise((resolve, reject) => {
      const finish = (): void => resolve({ number: highest(this.#needed), headers });
      const count = async (endpoint: Endpoint): Promise<void> => {
        try {
          headers.set(endpoint, await ask(endpoint));
        } catch (error) {
          failures.push((error as Error).message);
        }
        const pending = this.endpoints.length - headers.size - failures.length;
        if (headers.size + pending < this.#needed) reject(this.#missed(subject, failures));
        if (headers.size < this.#needed) return;
        if (highest(this.#needed - pending) !== highest(this.#needed)) {
          if (this.#isPatient) return;
          await this.#timing.sleep(GRACE_MS);
        }
        finish();
      };
      for (const endpoint of this.endpoints) void count(endpoint);
    });
  }

  #missed(subject: string, reasons: readonly string[]): PolicyError {
    return couldNotAsk(`no quorum (${this.#needed} of ${this.endpoints.length}) on ${subject}: ${reasons.join('; ')}`);
  }
}

export interface Reached {
  readonly number: number;
  readonly headers: ReadonlyMap<Endpoint, Header>;
}
