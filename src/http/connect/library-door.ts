import type { Exchange } from '../exchange.js';
import { procedureName } from '../method.js';
import type { ConnectFallback } from './fallback.js';
import type { LibraryOptions } from './library.js';
import { OWN_PROCEDURES } from './own-procedures.js';
import { refuseUnavailable } from './refusals.js';

/** For services that must not stop for a tenth of a second at the first request that needs the Connect library. */
export async function loadConnectLibrary(): Promise<void> {
  await import('./library.js');
}

/**
 * Leaves requests to the Connect library, which is loaded for the first one: most guest agents never get any, and it
 * takes a good part of the memory of an idle process.
 */
export class LibraryDoor {
  readonly #options: LibraryOptions;
  readonly #paths: ReadonlySet<string>;
  #fallback: ConnectFallback | null = null;

  constructor(options: LibraryOptions) {
    this.#options = options;
    const streams = options.streams.map(({ method }) => procedureName(method));
    this.#paths = new Set(
      [...options.methods.map(({ procedure }) => procedure), ...streams, ...OWN_PROCEDURES].map((name) => `/${name}`),
    );
  }

  /** Answers the request if its path is a procedure; otherwise returns false and does nothing. */
  serve(exchange: Exchange): boolean {
    if (!this.#paths.has(exchange.target.path)) return false;
    if (this.#fallback !== null) return this.#fallback.serve(exchange);
    this.#load()
      .then((fallback) => fallback.serve(exchange))
      .catch(() => refuseUnavailable(this.#options.responder, exchange, 'the server could not load its code'));
    return true;
  }

  /** Loading can fail, as when no more files can be opened. The next request then tries again. */
  async #load(): Promise<ConnectFallback> {
    const { createFallback } = await import('./library.js');
    return (this.#fallback ??= createFallback(this.#options));
  }
}
