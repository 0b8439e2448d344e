import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';
import { ServiceError } from '../lib/errors/service-error.ts';
import type { ProtocolHandler } from './exchange.ts';
import type { Pipeline } from './pipeline.ts';
import { encodePrpcErrorJson } from './prpc/encode-error.ts';
import type { Responder } from './respond.ts';

/** Limits for browsers on a listener without authentication, so that pages of other sites cannot act through them. */
export interface BrowserRules {
  /** Lower-case host names browsers may use, besides IP addresses and localhost. */
  readonly hosts: readonly string[];
  /** Paths that change nothing, served even when the browser does not say which page sent the request. */
  readonly openPaths: readonly string[];
  /** Advice for a browser that is refused because of the host name it used. */
  readonly hostAdvice: string;
}

/** Procedure name in the audit records of requests refused here. */
const REFUSED_PROCEDURE = 'plain/refused-browser';

const FOREIGN_PAGE = 'this request was sent by a page of another site: open the address of this service yourself';
const UNKNOWN_PAGE = 'a browser does not say which page sent this request: open / of this address and go on from there';

/** Runs before all other doors: refuses what a browser must not ask for, and leaves everything else to them. */
export function browserDoor(pipeline: Pipeline, responder: Responder, rules: BrowserRules): ProtocolHandler {
  return (exchange) => {
    const refusal = browserRefusal(exchange.request.headers, exchange.target.path, rules);
    if (refusal === null) return false;
    pipeline.settle(pipeline.open(REFUSED_PROCEDURE, 'plain', exchange), new ServiceError('UNAUTHORIZED', refusal));
    responder.send(exchange, 403, 'application/json', encodePrpcErrorJson(refusal, 'UNAUTHORIZED'));
    return true;
  };
}

/** The reason to refuse a browser; null when the request may pass, and for clients that are not browsers. */
function browserRefusal(
  headers: IncomingHttpHeaders,
  path: string,
  { hosts, openPaths, hostAdvice }: BrowserRules,
): string | null {
  if (!isBrowser(headers)) return null;
  const host = headers.host ?? String(headers[':authority'] ?? '');
  // DNS rebinding: a site can point its own name at this server, and the browser then takes both for one origin. With
  // an IP address that is impossible.
  if (!isOwnHost(host, hosts)) return hostAdvice;
  const source = sourceOf(headers, host);
  if (source === 'foreign') return FOREIGN_PAGE;
  return source === 'own' || openPaths.includes(path) ? null : UNKNOWN_PAGE;
}

/**
 * Recognises browsers. Over plain HTTP they send Sec-Fetch headers to loopback addresses only, and Origin not with
 * every GET. They always send Accept-Language: a page can empty it, not remove it. Among programs only Node's fetch
 * sends it, together with Sec-Fetch-Mode but no Sec-Fetch-Site.
 */
function isBrowser(headers: IncomingHttpHeaders): boolean {
  if (headers['sec-fetch-site'] !== undefined || headers.origin !== undefined) return true;
  return headers['accept-language'] !== undefined && headers['sec-fetch-mode'] === undefined;
}

function isOwnHost(host: string, names: readonly string[]): boolean {
  const name = host.toLowerCase().replace(/:\d*$/, '');
  return name === 'localhost' || names.includes(name) || isIP(name.replace(/^\[(.*)\]$/, '$1')) !== 0;
}

/** Origin of the page that sent the request: `own` also when the user typed the URL, `unknown` when no header tells. */
function sourceOf(headers: IncomingHttpHeaders, host: string): 'own' | 'foreign' | 'unknown' {
  const site = headers['sec-fetch-site'];
  if (site !== undefined && site !== 'same-origin' && site !== 'none') return 'foreign';
  const page = headers.origin ?? originOf(headers.referer ?? '');
  if (page === '') return site === undefined ? 'unknown' : 'own';
  // Behind a proxy that terminates TLS the origin is https, and browsers send Sec-Fetch-Site.
  return page === `http://${host}` || (site !== undefined && page === `https://${host}`) ? 'own' : 'foreign';
}

/** Scheme and authority of a URL. Other text is returned unchanged, and equals no origin. */
function originOf(url: string): string {
  return /^https?:\/\/[^/?#]*/.exec(url)?.[0] ?? url;
}
