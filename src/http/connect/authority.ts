import { isHttp2 } from '../body.js';
import type { HttpRequest } from '../connection.js';
import { headerValue } from '../exchange.js';

/** A percent-encoded host is valid in a URI (RFC 3986 section 3.2.2), but the WHATWG URL parser refuses most. */
const PERCENT_ENCODED = /^(?:[\w.~!$&'()*+,;=-]|%[0-9a-fA-F]{2})+$/;

/**
 * True when the request names a host (RFC 9110 section 7.2). Clients on the C core of gRPC (Python, C++, Ruby, PHP) name
 * a unix socket by its percent-encoded path, in which they leave a colon as it is.
 */
export function hasAuthority(request: HttpRequest): boolean {
  const authority = headerValue(request, ':authority') || headerValue(request, 'host') || '';
  if (isHttp2(request) && (PERCENT_ENCODED.test(authority) || authority.includes('%2F'))) return true;
  return URL.canParse(`http://${authority}`) && !/[/?#@\\\s]/.test(authority);
}
