// One URL may stand for several instances of a policy service: docs/design/serving.md, "Sick servers".
import type { HttpRequest, HttpResponse } from '../../../http/client/client.ts';
import { isOutage } from '../../../http/client/rate-limit.ts';
import { concernsIn } from './service-concerns.ts';
import { hasFileCalls } from './webhook-calls.ts';

const ATTEMPTS = 4;
/** From a request that all attempts have failed until the next answer, so that an outage of all does not multiply the load. */
const ATTEMPTS_IN_OUTAGE = 2;
/** Milliseconds after which `dstack policy serve` is asked again. It is that slow only while its database is silent. */
const PATIENCE_MS = 2_000;

export type AttemptOptions = Required<Pick<HttpRequest, 'timeoutMs' | 'failsOver' | 'onConnection'>>;

type Answer = Pick<HttpResponse, 'status' | 'headers'> & { readonly json: unknown };

/** Repeats a question that an instance cannot answer, on a new connection. The first answer counts, whatever it says. */
export class Failover {
  #attempts = ATTEMPTS;
  /** Another party's service may be slow for a reason that a second question would make worse. */
  #isOurs = false;

  /**
   * @param timeoutMs for all attempts together
   * @returns the first answer; without one, the last response of a sick instance
   * @throws what the first `attempt` to fail throws, if there is no response
   */
  ask<T extends Answer>(timeoutMs: number, attempt: (options: AttemptOptions) => Promise<T>): Promise<T> {
    const [notAfter, most] = [performance.now() + timeoutMs, this.#attempts];
    return new Promise((resolve, reject) => {
      const errors: unknown[] = [];
      let [begun, pending, isAnswered] = [0, 0, false];
      let sick: T | undefined;
      let timer: NodeJS.Timeout | undefined;

      const responded = (response: T): void => {
        pending--;
        if (isAnswered) return;
        this.#isOurs ||= hasFileCalls(response);
        if (isOfSickInstance(response)) {
          sick = response;
          begin();
          return endIfLast();
        }
        isAnswered = true;
        this.#attempts = ATTEMPTS;
        clearTimeout(timer);
        resolve(response);
      };
      const failed = (error: unknown): void => {
        pending--;
        errors.push(error);
        endIfLast();
      };
      const endIfLast = (): void => {
        if (isAnswered || pending > 0) return;
        clearTimeout(timer);
        if (begun === most) this.#attempts = ATTEMPTS_IN_OUTAGE;
        if (sick === undefined) reject(errors[0]);
        else resolve(sick);
      };
      const begin = (): void => {
        const leftMs = begun === 0 ? timeoutMs : Math.floor(notAfter - performance.now());
        if (begun === most || leftMs <= 0) return;
        begun++;
        pending++;
        let avoid = (): void => undefined;
        const overtake = (): void => {
          avoid();
          begin();
        };
        clearTimeout(timer);
        if (this.#isOurs) timer = setTimeout(overtake, PATIENCE_MS);
        attempt({ timeoutMs: leftMs, failsOver: false, onConnection: (its) => (avoid = its) })
          .then(responded, failed)
          .catch(reject);
      };
      begin();
    });
  }
}

/**
 * `dstack policy serve` also gives 503 for a policy that went back or cannot be read, and for a malformed entry. Those are answers about the
 * policy, which an instance with an older copy must not overrule.
 */
function isOfSickInstance(response: Answer): boolean {
  if (!isOutage(response)) return false;
  if (!hasFileCalls(response)) return true;
  const codes = concernsIn(response.json).map(({ code }) => code);
  return codes.includes('database');
}
