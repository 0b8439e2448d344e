import type { Connection, HttpRequest, HttpResponse } from './connection.ts';
import type { RequestTarget } from './request-target.ts';

/** One HTTP request with everything a door needs to answer it. */
export interface Exchange {
  readonly request: HttpRequest;
  readonly response: HttpResponse;
  readonly connection: Connection;
  readonly target: RequestTarget;
  /** What its sender may ask for; null where a listener has no scopes. */
  readonly scopes: ReadonlySet<string> | null;
}

/** The value of a request header that is expected once; null when absent. */
export function headerValue(request: HttpRequest, name: string): string | null {
  const value = request.headers[name];
  if (typeof value === 'string') return value;
  return value === undefined ? null : value.join(', ');
}

/** @throws TypeError for a header that HTTP/2 allows and `Headers` does not */
export function webHeaders(request: HttpRequest): Headers {
  const headers = new Headers();
  for (const name in request.headers) if (!name.startsWith(':')) headers.set(name, headerValue(request, name) ?? '');
  return headers;
}

/** A protocol of the listener. It answers the request, or returns false and does nothing when that is another's. */
export type ProtocolHandler = (exchange: Exchange) => boolean;
