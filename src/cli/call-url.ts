import { messageChain } from '../lib/errors/base.js';
import { CommandError } from '../lib/errors/command-error.js';
import { proxyOfEnvironment } from '../http/client/environment.js';
import { addressesOf } from '../http/client/open-connection.js';
import { destinationOf } from '../http/client/transport.js';
import { LookupFailed, NotConnected, NoTunnel } from '../http/client/failures.js';
import { requestUnverified, requestVerified, type ServerAuthority, ServerNotTrusted } from '../http/client/unpooled.js';
import { SPEAKS_NO_TLS, speaksNoTls } from './no-tls.js';
import type { UrlResponse } from '../attestation/verdict/judge-url.js';

export interface UrlAnswer extends UrlResponse {
  /** The id of the KMS process that has answered; null if the server shows none. */
  readonly replica: string | null;
  /** The server's time by its header `Date`, unix milliseconds; null if it shows none. */
  readonly date: number | null;
  /** Certificate of the server, DER; null over plain HTTP and with an `authority`. Nobody has checked it. */
  readonly certificate: Uint8Array | null;
}

export interface CallOptions {
  /** Sent as JSON with POST; null for GET. */
  readonly message?: object | null;
  readonly headers?: Readonly<Record<string, string>>;
  /** Path of a unix socket to connect to instead of the URL's host; null for none. */
  readonly socket?: string | null;
  /** With one, the request goes only to an https server that it has certified. */
  readonly authority?: ServerAuthority | null;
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
export async function callUrl(
  url: URL,
  {
    message = null,
    headers: more = {},
    socket: socketPath = null,
    authority = null,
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
  const headers = message === null ? more : { 'content-type': 'application/json', ...more };
  const body = message === null ? null : JSON.stringify(message);
  try {
    const request = { body, headers, maxBytes: maxAnswer, signal };
    const answer =
      authority === null
        ? await requestUnverified(url, request, socketPath)
        : { ...(await requestVerified(url, request, authority)), certificate: null };
    const date = Date.parse(answer.date ?? '');
    return {
      ...answer,
      body: Uint8Array.from(answer.body),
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
