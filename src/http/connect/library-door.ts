import type { ProtocolHandler } from '../exchange.js';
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
export function libraryDoor(options: LibraryOptions): ProtocolHandler {
  const streams = options.streams.map(({ method }) => procedureName(method));
  const procedures = [...options.methods.map(({ procedure }) => procedure), ...streams, ...OWN_PROCEDURES];
  const paths = new Set(procedures.map((name) => `/${name}`));
  let fallback: ConnectFallback | null = null;
  return (exchange) => {
    if (!paths.has(exchange.target.path)) return false;
    if (fallback !== null) return fallback.serve(exchange);
    // Loading can fail, as when no more files can be opened. The next request then tries again.
    import('./library.js')
      .then(({ createFallback }) => (fallback ??= createFallback(options)).serve(exchange))
      .catch(() => refuseUnavailable(options.responder, exchange, 'the server could not load its code'));
    return true;
  };
}
