import type { Exchange, ProtocolHandler } from '../exchange.ts';
import { procedureName } from '../method.ts';
import type { ConnectOptions } from './adapter.ts';
import { OWN_PROCEDURES } from './own-procedures.ts';
import { refuseUnavailable } from './refusals.ts';

/** For services that must not stop for a tenth of a second at the first request that needs the Connect library. */
export async function loadConnectLibrary(): Promise<void> {
  await import('./adapter.ts');
}

/**
 * Connect, gRPC and gRPC-Web. The library is loaded for the first such request: most guest agents never get any, and it
 * takes a good part of the memory of an idle process.
 */
export function connectHandler(options: ConnectOptions): ProtocolHandler {
  const procedures = [...options.bindings, ...options.streams].map(({ method }) => procedureName(method));
  const paths = new Set([...procedures, ...OWN_PROCEDURES].map((name) => `/${name}`));
  let serve: ((exchange: Exchange) => Promise<void>) | null = null;
  return (exchange) => {
    if (!paths.has(exchange.target.path)) return false;
    if (serve !== null) void serve(exchange);
    else {
      // Loading can fail, as when no more files can be opened. The next request then tries again.
      import('./adapter.ts')
        .then(({ connectAdapter }) => (serve ??= connectAdapter(options))(exchange))
        .catch(() => refuseUnavailable(options.responder, exchange, 'the server could not load its code'));
    }
    return true;
  };
}
