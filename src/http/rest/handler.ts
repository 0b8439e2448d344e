import { Readable } from 'node:stream';
import { PayloadTooLargeError, RateLimitedError } from '../../lib/errors/service-error.js';
import { type BodyLimits, NO_BODY, readBody } from '../body.js';
import type { Exchange } from '../exchange.js';
import type { Pipeline } from '../pipeline.js';
import type { PlainResponse, PlainRoute } from './plain-route.js';
import { encodePrpcErrorJson } from '../prpc/encode-error.js';
import type { Responder } from '../respond.js';
import { checkGetBody } from '../unread-data.js';

/** The documented plain URLs: exact path, or one with a name at its end (spec/api.md sections 1.1 to 1.3, 3.2). */
export class PlainHandler {
  readonly #pipeline: Pipeline;
  readonly #responder: Responder;
  readonly #limits: BodyLimits;
  readonly #routes: ReadonlyMap<string, PlainRoute>;
  /** Routes that take a name at the end of the path. */
  readonly #named: readonly PlainRoute[];

  /** Throws TypeError when two routes have the same path. */
  constructor(pipeline: Pipeline, responder: Responder, limits: BodyLimits, routes: readonly PlainRoute[]) {
    this.#pipeline = pipeline;
    this.#responder = responder;
    this.#limits = limits;
    this.#routes = new Map(routes.map((route) => [route.path, route]));
    this.#named = routes.filter(({ withName }) => withName === true);
    if (this.#routes.size < routes.length) throw new TypeError('two plain routes have one path');
  }

  /** Answers the request if it is for a plain URL; otherwise returns false and does nothing. */
  serve(exchange: Exchange): boolean {
    const { request, target } = exchange;
    const route = this.#routes.get(target.path) ?? this.#named.find((named) => isBelow(target.path, named.path));
    if (route === undefined || (request.method === 'HEAD' ? 'GET' : request.method) !== route.verb) return false;
    const query = new URLSearchParams(target.query ?? '');
    if (route.declines?.(query) === true) return false;
    this.#call(exchange, route, query);
    return true;
  }

  #call(exchange: Exchange, route: PlainRoute, query: URLSearchParams): void {
    const { request, response, connection, target } = exchange;
    const call = this.#pipeline.open(route.procedure, 'plain', connection, response);
    const fail = (error: unknown): void => {
      const wire = this.#pipeline.settle(call, error);
      if (wire !== null)
        this.#responder.send(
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
      this.#pipeline.settle(call, null);
      const { status, contentType, body, headers, afterSent } = result;
      if (body instanceof Readable) this.#responder.stream(exchange, status, contentType, body);
      else {
        const bytes = typeof body === 'string' ? Buffer.from(body) : body;
        this.#responder.send(exchange, status, contentType, bytes, headers, afterSent);
      }
    };
    const { parameters } = route;
    const arrived = (body: Uint8Array): void => {
      const work = (): PlainResponse | Promise<PlainResponse> => {
        if (parameters !== undefined) checkGetBody(body, parameters);
        return route.handle({
          method: request.method ?? 'GET',
          path: target.path,
          query,
          body: route.verb === 'POST' ? body : NO_BODY,
          scopes: exchange.scopes,
          call,
        });
      };
      this.#pipeline.perform(call, work, null, done, fail);
    };
    const read = (): void => {
      if (parameters === undefined && route.verb === 'GET') arrived(NO_BODY);
      else readBody(request, call, route.maxBody ?? this.#limits.size, this.#limits, arrived, fail);
    };
    this.#pipeline.admit(call, read, fail);
  }
}

/** @param folder with a slash at its end */
function isBelow(path: string, folder: string): boolean {
  return path.startsWith(folder) && !path.includes('/', folder.length);
}
