import { headerValue } from '../exchange.js';
import { isHttp2 } from '../body.js';
import type { HttpRequest } from '../connection.js';

/**
 * True when the request names its host in a form that can stand in a URL (RFC 9110 section 7.2). The Connect library
 * builds a URL from it outside any error handling: `Host: [` would end the process.
 */
function hasUsableAuthority(request: HttpRequest): boolean {
  const authority = headerValue(request, ':authority') || headerValue(request, 'host');
  return authority !== null && authority !== '' && URL.canParse(`http://${authority}`) && !/[/?#@\\\s]/.test(authority);
}

/**
 * A percent-encoded host, valid in a URI (RFC 3986 section 3.2.2, reg-name) but mostly refused by the WHATWG URL
 * parser.
 */
const PERCENT_ENCODED = /^(?:[\w.~!$&'()*+,;=-]|%[0-9a-fA-F]{2})+$/;

/** The C core of gRPC leaves a colon in the path as it is. */
const isEncodedPath = (authority: string): boolean => PERCENT_ENCODED.test(authority) || authority.includes('%2F');

/**
 * Replaces an authority that the Connect library cannot take. Clients on the C core of gRPC (Python, C++, Ruby, PHP)
 * send one: they name a unix socket by its percent-encoded path. No decision depends on the name. Returns false when
 * the text is not an authority at all.
 */
export function settleAuthority(request: HttpRequest): boolean {
  if (hasUsableAuthority(request)) return true;
  if (!isHttp2(request) || !isEncodedPath(request.headers[':authority'] ?? request.headers.host ?? '')) return false;
  request.headers[':authority'] = 'localhost';
  return true;
}

const USUAL = /^(?:[\w.-]+|\[[0-9a-fA-F:.]+\])(?::\d{1,5})?$/;

/** Fast path of the same check: true for ordinary hosts and socket paths; false means "use the full check". */
export function hasUsualAuthority(request: HttpRequest): boolean {
  const authority = request.headers[':authority'] ?? request.headers.host;
  return typeof authority === 'string' && (USUAL.test(authority) || (isHttp2(request) && isEncodedPath(authority)));
}
