import { withTimeLimit } from '../../../lib/async/time-limit.ts';

/** Milliseconds for which an unanswered request delays the next identical one. */
const PATIENCE_MS = 1_000;

/**
 * Sends identical requests one at a time. A caller who comes while one is in flight shares the next one, which is sent
 * when the current one ends. So no caller gets a response to a request sent before it asked, and a caller who stops
 * waiting does not cancel the request for the others.
 */
export class SharedRequests {
  readonly #underWay = new Map<string, Promise<unknown>>();
  readonly #next = new Map<string, Promise<unknown>>();

  /** @param key identifies the request, the type of its response included */
  ask<T>(key: string, send: () => Promise<T>): Promise<T> {
    const joined = this.#next.get(key);
    if (joined !== undefined) return joined as Promise<T>;
    const before = this.#underWay.get(key);
    if (before === undefined) return this.#send(key, send);
    const ended = before.catch(() => undefined);
    const next = withTimeLimit(ended, PATIENCE_MS, () => undefined).then(() => {
      this.#next.delete(key);
      return this.#send(key, send);
    });
    this.#next.set(key, next);
    return next;
  }

  #send<T>(key: string, send: () => Promise<T>): Promise<T> {
    const response = send().finally(() => {
      if (this.#underWay.get(key) === response) this.#underWay.delete(key);
    });
    this.#underWay.set(key, response);
    return response;
  }
}
