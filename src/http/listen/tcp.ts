import { type AddressInfo, createServer, type Server } from 'node:net';
import { Acceptor, startListening, stopServer } from './acceptor.ts';
import type { ListenAddress, Listener, ListenOptions } from './listener.ts';
import { TcpEntrance } from './tcp-entrance.ts';

/** The first byte of a TLS client (RFC 8446 section 5.1). */
const TLS_HANDSHAKE = 0x16;

/** Where a TCP listener binds. */
export interface TcpPlace {
  /** IP address, `0.0.0.0` or `::` for all. */
  readonly host: string;
  /** 0 for any free port. */
  readonly port: number;
}

/**
 * HTTP/1.1 and cleartext HTTP/2 (prior knowledge) on one TCP port. Rejects with the system's error when it cannot
 * listen there.
 * @param warningOfTls gives what to log when a client tries TLS, since no text can reach that client
 */
export async function listenTcp(
  place: TcpPlace,
  options: ListenOptions,
  warningOfTls?: () => string | undefined,
): Promise<Listener> {
  const acceptor = new Acceptor(options);
  const entrance = new TcpEntrance(acceptor, options, acceptor.limits.headersTimeout);
  const server = createServer({ pauseOnConnect: true, noDelay: true }, (socket) => {
    entrance.accept(socket, (peer, taken, first) => {
      const warning = first[0] === TLS_HANDSHAKE ? warningOfTls?.() : undefined;
      if (warning !== undefined) entrance.warn(socket, warning);
      acceptor.serveCleartext(socket, peer, taken);
    });
  });
  await startListening(server, place);
  return { address: tcpAddress(server), stop: (graceMs) => stopServer(server, acceptor, graceMs) };
}

/** The address as bound, with the port the system chose. */
export function tcpAddress(server: Server): ListenAddress {
  const { address, port } = server.address() as AddressInfo;
  return { kind: 'tcp', host: address, port };
}
