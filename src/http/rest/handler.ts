import { Readable } from 'node:stream';
import { PayloadTooLargeError, RateLimitedError } from '../../lib/errors/service-error.ts';
import { type BodyLimits, NO_BODY, readBody } from '../body.ts';
import type { Exchange, ProtocolHandler } from '../exchange.ts';
import type { Pipeline } from '../pipeline.ts';
import type { PlainResponse, PlainRoute } from './plain-route.ts';
import { encodePrpcErrorJson } from '../prpc/encode-error.ts';
import type { Responder } from '../respond.ts';
import { checkGetBody } from '../unread-data.ts';

/**
 * The documented plain URLs: exact path, or one with a name at its end (spec/api.md sections 1.1 to 1.3, 3.2).
 * @throws TypeError when two routes have the same path
 */
export function plainHandler(
  pipeline: Pipeline,
  responder: Responder,
  limits: BodyLimits,
  routes: readonly PlainRoute[],
): ProtocolHandler {
  const byPath = new Map(routes.map((route) => [route.path, route]));
  const named = routes.filter(({ withName }) => withName === true);
  if (byPath.size < routes.length) throw new TypeError('two plain routes have one path');

  async function serve(exchange: Exchange, route: PlainRoute, query: URLSearchParams): Promise<void> {
    const { request, target } = exchange;
    const call = pipeline.open(route.procedure, 'plain', exchange);
    const fail = (error: unknown): void => {
      const wire = pipeline.settle(call, error);
      if (wire !== null)
        responder.send(
          exchange,
          route.verb === 'POST' && error instanceof PayloadTooLargeError ? 413 : wire.httpStatus,
          'application/json',
          `${encodePrpcErrorJson(wire.message, wire.code, undefined, wire.kmsCode)}\n`,
          wire.code === 'RESOURCE_EXHAUSTED'
            ? { 'Retry-After': String(error instanceof RateLimitedError ? error.retryAfterSeconds : 1) }
            : {},
        );
    };
    const done = (result: PlainResponse): void => {
      pipeline.settle(call, null);
      const { status, contentType, body, headers, afterSent } = result;
      if (body instanceof Readable) responder.stream(exchange, status, contentType, body);
      else if (typeof body === 'object' && 'shared' in body)
        responder.sendShared(exchange, status, contentType, body, headers);
      else {
        const bytes = typeof body === 'string' ? Buffer.from(body) : body;
        responder.send(exchange, status, contentType, bytes, headers, afterSent);
      }
    };
    const { parameters } = route;
    try {
      await pipeline.gate(call);
      const hasNoBody = parameters === undefined && route.verb === 'GET';
      const body = hasNoBody ? NO_BODY : await readBody(request, call, route.maxBody ?? limits.size, limits);
      if (parameters !== undefined) checkGetBody(body, parameters);
      const asked = { method: request.method ?? 'GET', path: target.path, query, scopes: exchange.scopes, call };
      done(
        await pipeline.intercept(call, async () =>
          route.handle({ ...asked, body: route.verb === 'POST' ? body : NO_BODY }),
        ),
      );
    } catch (error) {
      fail(error);
    }
  }

  return (exchange) => {
    const { request, target } = exchange;
    const route = byPath.get(target.path) ?? named.find(({ path }) => isBelow(target.path, path));
    if (route === undefined || (request.method === 'HEAD' ? 'GET' : request.method) !== route.verb) return false;
    const query = new URLSearchParams(target.query ?? '');
    if (route.declines?.(query) === true) return false;
    void serve(exchange, route, query);
    return true;
  };
}

/** @param folder with a slash at its end */
function isBelow(path: string, folder: string): boolean {
  return path.startsWith(folder) && !path.includes('/', folder.length);
}
