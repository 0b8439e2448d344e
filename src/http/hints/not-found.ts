import { refuseOverGrpc } from '../connect/refusals.ts';
import { type Exchange, headerValue } from '../exchange.ts';
import type { Responder } from '../respond.ts';
import type { RouteHints } from './route-hints.ts';

const NOT_FOUND = { code: 404, reason: 'Not Found', description: 'The requested resource could not be found.' };

/** `/<package>.<Service>/<Method>`. Other paths keep their 404 over gRPC too (notes/prpc.md section 8). */
const PROCEDURE = /^\/[\w.]{1,256}\/\w{1,128}$/;

/**
 * The response for an unknown path or verb: a status for gRPC, JSON for Connect and for clients that prefer it, and
 * otherwise a page (notes/prpc.md section 8). Released SDKs know an agent without `/v1` by a 404 that is not JSON.
 */
export function sendNotFound(responder: Responder, exchange: Exchange, hints: RouteHints | null): void {
  const { request, target } = exchange;
  const { path } = target;
  const isProcedure = PROCEDURE.test(path);
  const generated =
    headerValue(request, 'connect-protocol-version') !== null ||
    (isProcedure && (path.includes('.') || /^application\/grpc/i.test(headerValue(request, 'content-type') ?? '')));
  const hint = hints?.find(path, generated).text;
  const wantsJson = prefersJson(headerValue(request, 'accept'));
  // Connect allows no other members in an error, so only a client that asks for JSON gets `error`.
  const sendJson = (more: object): void =>
    responder.send(exchange, 404, 'application/json', JSON.stringify(wantsJson ? { error: NOT_FOUND, ...more } : more));
  if (generated) {
    const missing = `this listener has no ${isProcedure ? `method ${path.slice(1)}` : 'such method'}`;
    const message = hint === undefined ? missing : `${missing}. ${hint}`;
    if (!isProcedure || !refuseOverGrpc(responder, exchange, 'unimplemented', message))
      sendJson({ code: 'unimplemented', message });
  } else if (wantsJson) sendJson({ hint });
  else responder.send(exchange, 404, 'text/html; charset=utf-8', page(hint));
}

/** The hint has a line of its own, for those who read the page in a terminal. */
function page(hint = ''): string {
  return (
    '<!DOCTYPE html>\n<html lang="en">\n<head><meta charset="utf-8"><title>404 Not Found</title></head>\n' +
    `<body><h1>404: Not Found</h1><p>${NOT_FOUND.description}</p><p>\n\n${hint}\n\n</p></body>\n</html>\n`
  );
}

/**
 * True when application/json has the highest weight in an Accept header (RFC 9110 section 12.5.1); the first of equals
 * wins.
 */
function prefersJson(accept: string | null): boolean {
  if (accept === null) return false;
  let best = { type: '', weight: 0 };
  for (const item of accept.split(',')) {
    const [type = '', ...parameters] = item.split(';').map((part) => part.trim().toLowerCase());
    const weight = Number(parameters.find((parameter) => parameter.startsWith('q='))?.slice(2) ?? '1');
    if (weight > best.weight) best = { type, weight };
  }
  return best.type === 'application/json';
}
