import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Http2ServerResponse } from 'node:http2';
import type { Caller, Peer } from './caller/caller.ts';
import type { TlsSession } from './caller/tls-session.ts';
import { type Http2Request, Http2Response } from './http2-messages.ts';

export type HttpRequest = IncomingMessage | Http2Request;
export type HttpResponse = ServerResponse | Http2Response;
export type NodeResponse = ServerResponse | Http2ServerResponse;

/** Node's own object for a response, for libraries and for bodies that are streamed. */
export function nodeResponse(response: HttpResponse): NodeResponse {
  return response instanceof Http2Response ? response.compatible : response;
}

/** One accepted connection, as request handlers see it. */
export interface Connection {
  readonly peer: Peer;
  /** Key under which limits for one peer count this connection (src/http/caller/peer-key.ts). */
  readonly peerKey: string;
  /** True once the caller's evidence was verified. */
  readonly attested: boolean;
  /** The TLS connection itself; null in cleartext. */
  readonly session: TlsSession | null;
  /** True when the listener is stopping or sends its clients away: answers then close the connection. */
  readonly draining?: boolean;
  /** True while a long-lived stream is open on it. */
  readonly isHeldOpen?: boolean;
  /**
   * Exempts the connection from the idle timeout until the returned function is called.
   * @param end called when the listener drains or stops
   */
  holdOpen?(end: () => void): () => void;
  /**
   * Tells a client of HTTP/2 over TLS to connect again, since this replica cannot serve it now. Otherwise it would stay:
   * a TCP balancer moves only new connections.
   */
  dismiss?(): void;
  /**
   * The caller. Identified at the first request, and again when the result is no longer current.
   * Never rejects: refused evidence is part of the Caller.
   */
  caller(): Promise<Caller>;
}

/** Answers one request. Must not throw: every failure becomes a response. */
export type RequestHandler = (request: HttpRequest, response: HttpResponse, connection: Connection) => void;
