import type { RequestHandler } from './connection.ts';

/** The handler of a listener that opens before there is anything to serve: requests wait for the first `become`. */
export class LateHandler {
  #current: RequestHandler | null = null;
  #waiting: (() => void)[] = [];

  readonly handle: RequestHandler = (request, response, connection) => {
    if (this.#current !== null) this.#current(request, response, connection);
    else
      this.#waiting.push(() => {
        // The client may have left meanwhile.
        if (!request.destroyed) this.#current?.(request, response, connection);
      });
  };

  /** Answers requests with `handler` from now on, also those that have waited. */
  become(handler: RequestHandler): void {
    this.#current = handler;
    for (const answer of this.#waiting.splice(0)) answer();
  }
}
