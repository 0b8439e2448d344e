import { ServiceError } from '../lib/errors/service-error.ts';
import { type Exchange, headerValue } from './exchange.ts';
import type { Pipeline } from './pipeline.ts';
import { encodePrpcErrorJson } from './prpc/encode-error.ts';
import type { Responder } from './respond.ts';

/** Which rights a listener asks for. */
export interface ScopeRules {
  /** The scopes that a path needs, without query and as it was sent; null for paths that nobody may use. */
  readonly needed: (path: string) => readonly string[] | null;
  /** The scopes of a request, by its Authorization header. Rejects with ServiceError UNAUTHORIZED for a bad token. */
  readonly granted: (authorization: string | null) => Promise<ReadonlySet<string>>;
}

/** Procedure name in the audit records of requests refused here. */
const REFUSED_PROCEDURE = 'plain/refused-scope';

/**
 * Stands before all doors, and lets requests pass that have the scopes of their path.
 * @param proceed gets the exchange with its scopes; not called when the request is refused
 */
export function scopeGate(
  pipeline: Pipeline,
  responder: Responder,
  rules: ScopeRules,
  hintFor: (path: string) => string | undefined,
  proceed: (exchange: Exchange) => void,
): (exchange: Exchange) => void {
  /** 401 also for paths that do not exist (notes/guest-api-v1.md section 11). */
  function refuse(exchange: Exchange, error: unknown): void {
    const wire = pipeline.settle(pipeline.open(REFUSED_PROCEDURE, 'plain', exchange), error);
    if (wire === null) return;
    const isRefusal = wire.code === 'UNAUTHORIZED';
    responder.send(
      exchange,
      isRefusal ? 401 : wire.httpStatus,
      'application/json',
      encodePrpcErrorJson(wire.message, wire.code),
      isRefusal ? { 'WWW-Authenticate': 'Bearer' } : {},
    );
  }

  return (exchange) => {
    rules.granted(headerValue(exchange.request, 'authorization')).then(
      (scopes) => {
        const needed = rules.needed(exchange.target.path);
        const missing = needed?.filter((scope) => !scopes.has(scope)) ?? ['a scope that does not exist'];
        const hint = needed === null ? hintFor(exchange.target.path) : undefined;
        const more = hint === undefined ? '' : `. ${hint}`;
        if (missing.length === 0) proceed({ ...exchange, scopes });
        else refuse(exchange, new ServiceError('UNAUTHORIZED', `this path needs ${missing.join(' and ')}${more}`));
        return null;
      },
      (error: unknown) => refuse(exchange, error),
    );
  };
}
