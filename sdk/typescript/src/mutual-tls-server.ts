import { constants } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Http2ServerRequest, Http2Session } from 'node:http2';
import type { Socket } from 'node:net';
import type { Server, TLSSocket } from 'node:tls';
import { ignore, isCutOfStream } from './connection-cuts.ts';
import type { DstackError } from './dstack-error.ts';
import { checkPeer, type Peers, refusal } from './peer-check.ts';
import { connectionOf, type PeerConnections, stopping } from './peer-connections.ts';
import type { SvidSource } from './svid-source.ts';
import type { Svid } from './svid.ts';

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

  function beforeHandshake(socket: Socket): DstackError | null {
    const own = source.svid;
    if (own === null) return source.noSvid();
    if (connections.stopped.has('server')) return stopping();
    if (own !== presented) present(server, own);
    presented = own;
    connections.begin(socket, 'server');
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
    if (event === 'listening') connections.servers.add(server);
    if (event === 'close' && !server.listening) connections.servers.delete(server);
    if (event === 'tlsClientError') values[0] = reasonOfRefusal(values[1] as TLSSocket) ?? values[0];
    if (event === 'request') noteRequest(values[0] as IncomingMessage, values[1] as ServerResponse);
    if (event === 'session') noteSession(values[0] as Http2Session);
    if (event !== 'connection' && event !== 'secureConnection') return emit(event, ...values);
    const socket = values[0] as Socket;
    const error = event === 'connection' ? beforeHandshake(socket) : afterHandshake(socket as TLSSocket);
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

/** Node drops a client whose certificate it cannot verify, and reports only that the socket hung up. */
function reasonOfRefusal(socket: TLSSocket | undefined): DstackError | undefined {
  const reason = socket?.authorizationError;
  return reason
    ? refusal(`the peer's certificate is no valid SVID of this trust domain: ${String(reason)}`)
    : undefined;
}

function noteRequest(request: IncomingMessage | Http2ServerRequest, response: ServerResponse): void {
  if (request.httpVersionMajor === 2) failAtCut(request as Http2ServerRequest);
  else if (connectionOf(request.socket)?.isRetired) response.setHeader('connection', 'close');
}

/** Node keeps the error of a stream from its request, and ends the request's body normally. */
function failAtCut(request: Http2ServerRequest): void {
  if (request.stream.endAfterHeaders) return;
  request.stream.once('error', (error) => {
    if (!isCutOfStream(error) || request.readableEnded || request.destroyed) return;
    // Most releases of Node emit `close` for the stream's end, and `destroy` would emit it again.
    const emit = request.emit.bind(request) as (event: string | symbol, ...values: unknown[]) => boolean;
    let closes = 0;
    request.emit = (event: string | symbol, ...values: unknown[]): boolean =>
      event === 'close' && ++closes > 1 ? false : emit(event, ...values);
    request.on('error', ignore).destroy(error);
  });
}

function noteSession(session: Http2Session): void {
  const connection = connectionOf(session.socket);
  if (connection !== undefined) connection.session = session;
}
