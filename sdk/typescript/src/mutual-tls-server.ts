import { constants } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Http2Session } from 'node:http2';
import type { Socket } from 'node:net';
import type { Server, TLSSocket } from 'node:tls';
import type { DstackError } from './dstack-error.js';
import { checkPeer, type Peers, refusal } from './peer-check.js';
import { connectionOf, type PeerConnections } from './peer-connections.js';
import type { SvidSource } from './svid-source.js';
import type { Svid } from './svid.js';

const LINGER_MS = 1_000;

const secured = new WeakSet<Server>();

/**
 * Gives the server the SVID and the peer check together, so that it cannot have one without the other.
 * @throws TypeError
 */
export function secureServer(server: Server, peers: Peers, source: SvidSource, connections: PeerConnections): void {
  checkIsNew(server);
  secured.add(server);
  Object.assign(server, { requestCert: true, rejectUnauthorized: true });
  const emit = server.emit.bind(server) as (event: string | symbol, ...values: unknown[]) => boolean;
  let presented: Svid | null = null;

  function beforeHandshake(): DstackError | null {
    const own = source.svid;
    if (own === null) return source.noSvid();
    if (own !== presented) present(server, own);
    presented = own;
    return null;
  }

  function afterHandshake(socket: TLSSocket): DstackError | null {
    const own = source.svid;
    if (own === null) return source.noSvid();
    if (!socket.authorized) return refusal(`the peer's certificate is no SVID of ${own.trustDomain}`);
    const peer = checkPeer(socket.getPeerCertificate().raw, peers, own);
    if (!('appId' in peer)) return peer;
    connections.add(socket, { side: 'server', peer, own });
    return null;
  }

  // A listener could not keep a socket from the other listeners, among which are Node's own for HTTP.
  server.emit = (event: string | symbol, ...values: unknown[]): boolean => {
    if (event === 'request') closeIfRetired(values[0] as IncomingMessage, values[1] as ServerResponse);
    if (event === 'session') noteSession(values[0] as Http2Session);
    if (event !== 'connection' && event !== 'secureConnection') return emit(event, ...values);
    const socket = values[0] as Socket;
    const error = event === 'connection' ? beforeHandshake() : afterHandshake(socket as TLSSocket);
    if (error === null) return emit(event, ...values);
    socket.destroy();
    return emit('tlsClientError', error, socket);
  };
}

function checkIsNew(server: Server): void {
  const call = 'secure(server, peers)';
  if (typeof Object(server).setSecureContext !== 'function') {
    throw new TypeError(
      `${call}: this server has no TLS. Make it with https.createServer, http2.createSecureServer or tls.createServer`,
    );
  }
  if (secured.has(server)) throw new TypeError(`${call}: this server has its peers already. Name all in one call`);
  if (server.listening) throw new TypeError(`${call}: this server listens already. Call listen afterwards`);
}

function present(server: Server, own: Svid): void {
  // Without tickets, every connection proves its key anew.
  server.setSecureContext({ ...own.contextOptions(), secureOptions: constants.SSL_OP_NO_TICKET });
  // Node keeps a copy there that it never reads, and a log of the server or of any request would show it.
  Reflect.deleteProperty(server, 'key');
}

function closeIfRetired(request: IncomingMessage, response: ServerResponse): void {
  if (request.httpVersionMajor === 1 && connectionOf(request.socket)?.isRetired)
    response.setHeader('connection', 'close');
}

function noteSession(session: Http2Session): void {
  const connection = connectionOf(session.socket);
  if (connection !== undefined) connection.session = session;
  if (Number.parseInt(process.versions.node, 10) < 20) lingerWhenClosed(session);
}

/** Node 18 destroys a closed session before it has sent the last answers, so each retirement would fail some calls. */
function lingerWhenClosed(session: Http2Session): void {
  const destroy = session.destroy.bind(session);
  session.destroy = (error, code) => {
    if (session.closed && !error) setTimeout(destroy, LINGER_MS, error, code).unref();
    else destroy(error, code);
  };
}
