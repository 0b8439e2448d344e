import {
  createServer as createHttp1Server,
  type IncomingMessage,
  type Server as Http1Server,
  type ServerResponse,
} from 'node:http';
import {
  createServer as createHttp2Server,
  type Http2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Connection, RequestHandler } from '../connection.ts';
import { Http2Request, Http2Response, ignore } from '../http2-messages.ts';
import { FloodLimits } from './flood-limits.ts';
import type { ListenLimits, ListenOptions } from './listener.ts';
import type { SocketConnection } from './socket-connection.ts';

/** HTTP/1.1 requests a client may send ahead of their answers; hardly any client sends one. */
const MAX_WAITING = 16;
/** In one turn of the event loop. Node makes all streams of a session's first read before any can be refused. */
const MAX_NEW_SESSIONS = 32;

/**
 * The HTTP/1.1 and HTTP/2 servers of a listener. Neither listens itself: they are given accepted sockets, so that one
 * port speaks both protocols and every transport has the same limits.
 */
export class WireServers {
  readonly #handler: RequestHandler;
  readonly #limits: ListenLimits;
  readonly #floods: FloodLimits;
  readonly #http1: Http1Server;
  readonly #http2: Http2Server;
  /** Keyed by socket for HTTP/1.1, by session for HTTP/2. */
  readonly #connections = new WeakMap<object, Connection>();
  /** HTTP/1.1 requests whose answers wait for others, by socket. */
  readonly #waiting = new WeakMap<Socket, number>();
  readonly #sessions = new Map<ServerHttp2Session, Socket>();
  /** Sessions that had already ended at the previous check. */
  #ended = new Set<ServerHttp2Session>();
  readonly #looking: NodeJS.Timeout;
  #newSessions = 0;

  constructor({ handler, log }: ListenOptions, limits: ListenLimits) {
    this.#handler = handler;
    this.#limits = limits;
    this.#floods = new FloodLimits(limits, log);
    this.#http1 = this.#createHttp1();
    this.#http2 = this.#createHttp2();
    this.#looking = setInterval(() => this.#closeLost(), limits.headersTimeout / 2).unref();
  }

  #createHttp1(): Http1Server {
    const { headersTimeout, requestTimeout, keepAliveTimeout, maxHeaderSize } = this.#limits;
    const server = createHttp1Server({
      headersTimeout,
      requestTimeout,
      keepAliveTimeout,
      maxHeaderSize,
      // The published Rust client for Tappd sends no Host (notes/sdk-contract.md section 2).
      requireHostHeader: false,
      connectionsCheckingInterval: Math.max(20, Math.min(1000, headersTimeout / 4)),
    });
    (server as Http1Server & { httpAllowHalfOpen: boolean }).httpAllowHalfOpen = true;
    server.on('request', (request, response) => {
      // Emitted when the client breaks off. Without any listener, the error would end the process.
      request.on('error', ignore);
      response.on('error', ignore);
      const connection = this.#connections.get(request.socket);
      if (connection === undefined) return void response.destroy();
      this.#floods.limitHttp1(request, response, connection);
      if (request.headers.upgrade !== undefined) endWithClient(request);
      // Without a socket until the answers before it have been written.
      if (response.socket === null && !this.#mayWait(request.socket, response)) request.socket.destroy();
      else this.#handler(request, response, connection);
    });
    server.on('checkContinue', (request, response) => {
      response.writeContinue();
      server.emit('request', request, response);
    });
    // Node starts to enforce the timeouts on 'listening', which a server that is given its sockets never emits.
    server.emit('listening');
    return server;
  }

  /**
   * Counts a request that was sent before the answer to the one before it. Node reads thousands of them at once, and
   * keeps every answer.
   */
  #mayWait(socket: Socket, response: ServerResponse): boolean {
    const waiting = (this.#waiting.get(socket) ?? 0) + 1;
    if (waiting > MAX_WAITING) return false;
    this.#waiting.set(socket, waiting);
    response.once('finish', () => this.#waiting.set(socket, (this.#waiting.get(socket) ?? 1) - 1));
    return true;
  }

  #createHttp2(): Http2Server {
    const { maxConcurrentStreams, maxHeaderSize, maxSessionMemory } = this.#limits;
    const server = createHttp2Server({
      settings: { maxConcurrentStreams, maxHeaderListSize: maxHeaderSize },
      maxSessionMemory,
      maxHeaderListPairs: 128,
      maxSettings: 32,
    });
    server.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, _: number, raw: string[]) => {
      stream.on('error', ignore);
      const connection = stream.session && this.#connections.get(stream.session);
      if (connection === undefined) return void stream.destroy();
      this.#floods.limitHttp2(stream, connection);
      if (stream.destroyed) return;
      if ((headers.expect !== undefined || headers[':method'] === 'CONNECT') && !mayGoOn(stream, headers)) return;
      const request = new Http2Request(stream, headers, raw);
      this.#handler(request, new Http2Response(request), connection);
    });
    return server;
  }

  /** Serves HTTP/1.1 on a socket, which may be paused. */
  serveHttp1(socket: Socket, connection: Connection): void {
    this.#connections.set(socket, connection);
    this.#http1.emit('connection', socket);
    socket.resume();
  }

  /** Serves HTTP/2 on `frames`: the socket itself, which may be paused, or a stream that closes with it. */
  serveHttp2(socket: Socket, frames: Duplex, connection: SocketConnection): void {
    if (this.#newSessions++ === 0) setImmediate(() => (this.#newSessions = 0));
    if (this.#newSessions > MAX_NEW_SESSIONS)
      return void setImmediate(() => socket.destroyed || this.serveHttp2(socket, frames, connection));
    this.#http2.once('session', (session) => {
      this.#connections.set(session, connection);
      connection.goAway = () => session.close();
      this.#sessions.set(session, socket);
      socket.once('close', () => {
        this.#sessions.delete(session);
        // After a connection error the socket leads back to the native session, which would keep this entry for ever.
        this.#connections.delete(session);
      });
      session.setTimeout(this.#limits.sessionTimeout, () => this.#endIdle(session));
    });
    if (frames === socket) process.nextTick(joinBuffered, socket);
    // Creates the session, and emits the event above, before it returns.
    this.#http2.emit('connection', frames);
  }

  /** Closes a silent session, then gives the client as long again to finish its open requests. */
  #endIdle(session: ServerHttp2Session): void {
    if (!session.closed && this.#connections.get(session)?.isHeldOpen === true) {
      this.#probe(session);
      return;
    }
    if (session.closed) session.destroy();
    else session.close();
    session.setTimeout(this.#limits.sessionTimeout, () => session.destroy());
  }

  /** A long-lived stream may be silent, as long as its client answers PING. That also keeps it open in proxies. */
  #probe(session: ServerHttp2Session): void {
    if (session.destroyed) return;
    const { sessionTimeout } = this.#limits;
    const timer = setTimeout(() => session.destroy(), sessionTimeout).unref();
    session.ping(() => {
      clearTimeout(timer);
      if (!session.destroyed) session.setTimeout(sessionTimeout, () => this.#endIdle(session));
    });
  }

  /**
   * Destroys the sockets of sessions that ended but did not close. An ended session closes its connection only after it
   * has written everything: never if the client does not read, and over TLS sometimes not even if it has left. The
   * session's own timers no longer run then.
   */
  #closeLost(): void {
    const ended = new Set<ServerHttp2Session>();
    for (const [session, socket] of this.#sessions) {
      if (this.#ended.has(session)) socket.destroy();
      else if (session.destroyed) ended.add(session);
    }
    this.#ended = ended;
  }

  /** Sends GOAWAY to HTTP/2 clients; requests in flight continue. */
  sayGoodbye(): void {
    for (const session of this.#sessions.keys()) session.close();
  }

  /** Closes idle HTTP/1.1 connections. */
  closeIdle(): void {
    this.#http1.closeIdleConnections();
  }

  /** Ends the timers, after the last connection has closed. */
  close(): void {
    clearInterval(this.#looking);
    this.#http1.close();
    this.#http2.close();
  }
}

/**
 * In the tick after a session's creation, Node hands it each buffered piece, and throws where nobody can catch it if an
 * earlier piece has ended that session. This must run just before: any sooner, a socket with a full buffer is never read again.
 */
function joinBuffered(socket: Socket): void {
  if (socket.readableLength > 0 && socket.listenerCount('data') === 0)
    socket.unshift(socket.read(socket.readableLength));
}

/** Sends 100 (Continue) where it is expected. Refuses other expectations, and tunnels. */
function mayGoOn(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): boolean {
  const status = headers[':method'] === 'CONNECT' ? 405 : headers.expect === '100-continue' ? 100 : 417;
  try {
    if (status === 100) stream.additionalHeaders({ ':status': status });
    else stream.respond({ ':status': status }, { endStream: true });
  } catch {
    // The client has reset the stream; the request ends like every other that was broken off.
  }
  return status === 100;
}

/**
 * Closes the connection when the client leaves in the middle of the request. Node does that itself, but not for a
 * request that asks for an upgrade.
 */
function endWithClient(request: IncomingMessage): void {
  const { socket } = request;
  const left = (): void => {
    if (!request.complete) socket.destroy();
  };
  socket.once('end', left);
  request.once('close', () => socket.off('end', left));
}
