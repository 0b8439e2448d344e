/** The parts of a request target used for routing, still percent-encoded. */
export interface RequestTarget {
  readonly path: string;
  /** Without `?`; null when there is none. */
  readonly query: string | null;
}

/**
 * Splits the target of a request line (RFC 9112 section 3.2). Of the absolute form, which the published Rust clients
 * send over unix sockets, only path and query are used; a fragment, which no target should have, is dropped. Anything
 * else, such as `*`, becomes a path that no route has.
 *
 * Repeated slashes count as one, because upstream's clients append their path to an address that may end in a slash.
 * Every access rule and every route must read this path, and never the request's own, so that they cannot disagree.
 */
export function parseTarget(target: string): RequestTarget {
  const origin = target.charCodeAt(0) === 0x2f ? target : originForm(target);
  const hash = origin.indexOf('#');
  const clean = hash < 0 ? origin : origin.slice(0, hash);
  const mark = clean.indexOf('?');
  const path = (mark < 0 ? clean : clean.slice(0, mark)).replace(/\/{2,}/g, '/');
  return { path, query: mark < 0 ? null : clean.slice(mark + 1) };
}

function originForm(target: string): string {
  const scheme = /^https?:\/\//i.exec(target);
  if (scheme === null) return target;
  const rest = target.slice(scheme[0].length);
  const end = rest.search(/[/?#]/);
  if (end < 0) return '/';
  return rest.charCodeAt(end) === 0x2f ? rest.slice(end) : `/${rest.slice(end)}`;
}
