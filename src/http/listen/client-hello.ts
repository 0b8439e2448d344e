import { createSecureContext, type SecureContextOptions, type TlsOptions, type TLSSocket } from 'node:tls';
import { perObject } from '../../lib/async/per-object.ts';
import { type ClientHello, NO_HELLO } from '../caller/tls-session.ts';

export const HTTP_PROTOCOLS = ['h2', 'http/1.1', 'http/1.0'];

const hellos = new WeakMap<TLSSocket, ClientHello>();
const contextOf = perObject((options: SecureContextOptions) => createSecureContext(options));

export function helloOf(socket: TLSSocket): ClientHello {
  return hellos.get(socket) ?? NO_HELLO;
}

/**
 * Options of a TLS server that picks its certificate for each connection. Node calls each callback only if the client
 * sent its extension, and that of ALPN first.
 * @param choose gives the same object for the same certificate; null for the server's default. It must not throw
 */
export function choosingByHello(choose: (hello: ClientHello) => SecureContextOptions | null): TlsOptions {
  const contextFor = (socket: TLSSocket, hello: ClientHello) => {
    hellos.set(socket, hello);
    const chosen = choose(hello);
    return chosen === null ? undefined : contextOf(chosen);
  };
  return {
    ALPNCallback(this: TLSSocket, { servername, protocols }) {
      const context = contextFor(this, { serverName: servername || '', protocols });
      if (context !== undefined) this.setKeyCert(context);
      return HTTP_PROTOCOLS.find((protocol) => protocols.includes(protocol));
    },
    SNICallback(this: TLSSocket, serverName, done) {
      done(null, hellos.has(this) ? undefined : contextFor(this, { serverName, protocols: [] }));
    },
  };
}
