import type { Socket } from 'node:net';
import { messageChain } from '../lib/errors/base.ts';
import { CommandError } from '../lib/errors/command-error.ts';
import { proxyOfEnvironment } from '../http/client/environment.ts';
import { addressesOf } from '../http/client/open-connection.ts';
import { destinationOf } from '../http/client/transport.ts';
import { LookupFailed, NotConnected, NoTunnel } from '../http/client/failures.ts';
import type { KeptConnection } from '../http/client/kept-connection.ts';
import {
  connectUnverified,
  connectVerified,
  lastRequestOver,
  type ServerAuthority,
  ServerNotTrusted,
} from '../http/client/unpooled.ts';
import { SPEAKS_NO_TLS, speaksNoTls } from './no-tls.ts';
import { withProgress } from './progress.ts';
import type { UrlResponse } from '../attestation/verdict/judge-url.ts';

/** The `Content-Type` of protobuf in prpc. */
export const BINARY_TYPE = 'application/octet-stream';

export interface UrlAnswer extends UrlResponse {
  readonly contentType?: string;
  /** The id of the KMS process that has answered; null if the server shows none. */
  readonly replica: string | null;
  /** The server's time by its header `Date`, unix milliseconds; null if it shows none. */
  readonly date: number | null;
  /** Certificate of the server, DER; null over plain HTTP. Only an `authority` checks it. */
  readonly certificate: Uint8Array | null;
}

export interface CallOptions {
  /** Sent with POST, bytes as they are and anything else as JSON; null for GET. */
  readonly message?: object | null;
  readonly headers?: Readonly<Record<string, string>>;
  /** Path of a unix socket to connect to instead of the URL's host; null for none. */
  readonly socket?: string | null;
  /** With one, the request goes only to an https server that it has certified. */
  readonly authority?: ServerAuthority | null;
  /** For a series of calls with the same server and `authority`; null for a connection that ends with the call. */
  readonly kept?: KeptConnection | null;
  /** The error text for a server that answers an https request without TLS. */
  readonly withoutTls?: string;
  /** Milliseconds for the whole exchange. */
  readonly timeoutMs: number;
  /** Bytes. */
  readonly maxAnswer: number;
}

/**
 * One HTTP exchange. Redirects are answers. Without an `authority` the server's certificate is returned, not checked:
 * whoever calls this believes only what evidence proves.
 * @throws CommandError UNAVAILABLE; ServerNotTrusted
 */
export function callUrl(url: URL, options: CallOptions): Promise<UrlAnswer> {
  return withProgress(`Waiting for ${options.socket ?? url.origin}`, () => exchange(url, options));
}

async function exchange(
  url: URL,
  {
    message = null,
    headers: more = {},
    socket: socketPath = null,
    authority = null,
    kept = null,
    withoutTls = SPEAKS_NO_TLS,
    timeoutMs,
    maxAnswer,
  }: CallOptions,
): Promise<UrlAnswer> {
  if (socketPath === null)
    await lookUpAhead(url).catch((cause: unknown) => {
      throw new CommandError('UNAVAILABLE', `${url.origin} gives no answer: ${messageChain(cause)}`);
    });
  const signal = AbortSignal.timeout(timeoutMs);
  const isBinary = message instanceof Uint8Array;
  const headers = message === null ? more : { 'content-type': isBinary ? BINARY_TYPE : 'application/json', ...more };
  const body = message === null || isBinary ? message : JSON.stringify(message);
  const connect = (): Promise<Socket> =>
    authority === null ? connectUnverified(url, signal, socketPath) : connectVerified(url, signal, authority);
  try {
    const request = { body, headers, maxBytes: maxAnswer, signal };
    const answer =
      kept === null ? await lastRequestOver(await connect(), url, request) : await kept.request(url, request, connect);
    const date = Date.parse(answer.date ?? '');
    return {
      ...answer,
      body: new Uint8Array(answer.body.buffer, answer.body.byteOffset, answer.body.length),
      replica: answer.replica ?? null,
      date: Number.isNaN(date) ? null : date,
    };
  } catch (cause) {
    if (cause instanceof ServerNotTrusted) throw cause;
    const step = cause instanceof NotConnected || cause instanceof NoTunnel ? `: ${cause.message}` : '';
    const why = signal.aborted
      ? `does not answer within ${timeoutMs / 1000} s${step}`
      : `gives no answer: ${reasonOf(cause, withoutTls)}`;
    throw new CommandError('UNAVAILABLE', `${socketPath ?? url.origin} ${why}`);
  }
}

/** Node puts the useful part into the code, and for several addresses nothing into the message. */
function reasonOf(error: unknown, withoutTls: string): string {
  if (!(error instanceof Error)) return String(error);
  if (speaksNoTls(error)) return withoutTls;
  if (error instanceof LookupFailed) return error.message;
  return 'code' in error && typeof error.code === 'string' ? error.code : messageChain(error);
}

/**
 * Looks up the name of the server, or of its proxy, before the request's clock starts: see http/client/lookup-time.ts.
 * @throws LookupFailed, NotConnected
 */
async function lookUpAhead(url: URL): Promise<void> {
  if (!/^https?:$/.test(url.protocol)) return;
  const to = destinationOf(url);
  const proxy = proxyOfEnvironment(process.env);
  const first = proxy === null || proxy.bypasses(to) ? to : proxy.address;
  if ('host' in first) await addressesOf(first.host, new AbortController().signal);
}
