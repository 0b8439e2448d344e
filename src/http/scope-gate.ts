import { ServiceError } from '../lib/errors/service-error.js';
import { headerValue } from './exchange.js';
import type { Exchange } from './exchange.js';
import type { Pipeline } from './pipeline.js';
import { encodePrpcErrorJson } from './prpc/encode-error.js';
import type { Responder } from './respond.js';

/** Which rights a listener asks for. */
export interface ScopeRules {
  /** The scopes that a path needs, without query and as it was sent; null for paths that nobody may use. */
  readonly needed: (path: string) => readonly string[] | null;
  /** The scopes of a request, by its Authorization header. Rejects with ServiceError UNAUTHORIZED for a bad token. */
  readonly granted: (authorization: string | null) => Promise<ReadonlySet<string>>;
}

/** Procedure name in the audit records of requests refused here. */
const REFUSED_PROCEDURE = 'plain/refused-scope';

/** Stands before all doors, and lets requests pass that have the scopes of their path. */
export class ScopeGate {
  readonly #pipeline: Pipeline;
  readonly #responder: Responder;
  readonly #rules: ScopeRules;
  readonly #hintFor: (path: string) => string | undefined;

  constructor(
    pipeline: Pipeline,
    responder: Responder,
    rules: ScopeRules,
    hintFor: (path: string) => string | undefined,
  ) {
    this.#pipeline = pipeline;
    this.#responder = responder;
    this.#rules = rules;
    this.#hintFor = hintFor;
  }

  /** @param proceed gets the exchange with its scopes; not called when the request is refused */
  pass(exchange: Exchange, proceed: (exchange: Exchange) => void): void {
    this.#rules.granted(headerValue(exchange.request, 'authorization')).then(
      (scopes) => {
        const needed = this.#rules.needed(exchange.target.path);
        const missing = needed?.filter((scope) => !scopes.has(scope)) ?? ['a scope that does not exist'];
        const hint = needed === null ? this.#hintFor(exchange.target.path) : undefined;
        const more = hint === undefined ? '' : `. ${hint}`;
        if (missing.length === 0) proceed({ ...exchange, scopes });
        else
          this.#refuse(exchange, new ServiceError('UNAUTHORIZED', `this path needs ${missing.join(' and ')}${more}`));
        return null;
      },
      (error: unknown) => this.#refuse(exchange, error),
    );
  }

  /** 401 also for paths that do not exist (spec/guest-api-v1.md section 11). */
  #refuse(exchange: Exchange, error: unknown): void {
    const call = this.#pipeline.open(REFUSED_PROCEDURE, 'plain', exchange.connection, exchange.response);
    const wire = this.#pipeline.settle(call, error);
    if (wire === null) return;
    const isRefusal = wire.code === 'UNAUTHORIZED';
    this.#responder.send(
      exchange,
      isRefusal ? 401 : wire.httpStatus,
      'application/json',
      encodePrpcErrorJson(wire.message, wire.code),
      isRefusal ? { 'WWW-Authenticate': 'Bearer' } : {},
    );
  }
}
