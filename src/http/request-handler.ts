import { workQueue } from '../lib/async/work-queue.ts';
import { Shares } from './caller/shares.ts';
import { type Access, type AccessTable, ANONYMOUS } from './access.ts';
import type { BodyLimits } from './body.ts';
import { browserDoor } from './browser-door.ts';
import { connectHandler } from './connect/handler.ts';
import { OWN_PROCEDURES } from './connect/own-procedures.ts';
import type { RequestHandler } from './connection.ts';
import type { Exchange, ProtocolHandler } from './exchange.ts';
import { DEFAULT_HANDLER_LIMITS, type HandlerLimits, type HandlerOptions } from './handler-options.ts';
import { sendNotFound } from './hints/not-found.ts';
import { RouteHints } from './hints/route-hints.ts';
import { concurrencyLimit, deadline, queueing, tracing } from './interceptors.ts';
import { procedureName } from './method.ts';
import { Pipeline } from './pipeline.ts';
import { plainHandler } from './rest/handler.ts';
import { prpcHandler } from './prpc/handler.ts';
import { parseTarget } from './request-target.ts';
import { Responder } from './respond.ts';
import { scopeGate } from './scope-gate.ts';
import { UnsentAnswers } from './unsent-answers.ts';

/**
 * Everything one listener serves, as one function (spec/api.md section 4). Each protocol checks the path in turn, the
 * most used one first; all share one pipeline. A request that no protocol takes gets 404, or
 * UNIMPLEMENTED over gRPC.
 *
 * Throws TypeError when two methods or routes have the same path.
 */
export function createRequestHandler(options: HandlerOptions): RequestHandler {
  const limits: HandlerLimits = { ...DEFAULT_HANDLER_LIMITS, ...options.limits };
  const bytes = new Shares(limits.bufferedBodies, limits.peerShare);
  const calls = new Shares(limits.concurrentCalls, limits.peerShare);
  options.watchShares?.('body_bytes', bytes);
  options.watchShares?.('calls', calls);
  const responder = new Responder(options.headers ?? {}, new UnsentAnswers(bytes, limits.peerShare));
  const expensive = options.bindings.filter(({ rules }) => rules.expensive).map(({ method }) => procedureName(method));
  const pipeline = new Pipeline({
    access: withOwnProcedures(options.access),
    isAdmin: options.listener === 'admin',
    interceptors: [
      deadline(limits.callMs),
      concurrencyLimit(calls),
      queueing(new Set(expensive), options.queue ?? workQueue()),
      tracing,
    ],
    audit: options.audit,
    appIdOf: options.appIdOf ?? (() => null),
    showCauses: options.showCauses ?? false,
  });
  const { inTurn = (_, work) => work(), inAttestedTurn = inTurn } = options;
  const bodies: BodyLimits = {
    shares: bytes,
    size: limits.body,
    arrivalMs: limits.bodyMs,
    inTurn: ({ attested, sender }, work) => (attested ? inAttestedTurn : inTurn)(sender, work),
    turnMs: limits.callMs,
  };
  const hints = options.listener === undefined ? null : new RouteHints(options.listener, options);
  const protocols: ProtocolHandler[] = [
    ...(options.browsers === undefined ? [] : [browserDoor(pipeline, responder, options.browsers)]),
    plainHandler(pipeline, responder, bodies, options.plain),
    prpcHandler(pipeline, responder, bodies, options, hints),
  ];
  if (options.connect !== false) {
    const { bindings, access, streams = [], serving = () => true } = options;
    const { callMs, concurrentCalls, peerShare } = limits;
    const streamShares = new Shares(concurrentCalls, peerShare);
    options.watchShares?.('streams', streamShares);
    protocols.push(
      connectHandler({ pipeline, responder, bodies, callMs, bindings, streams, streamShares, access, serving }),
    );
  }
  const dispatch = (exchange: Exchange): void => {
    try {
      for (const protocol of protocols) if (protocol(exchange)) return;
      sendNotFound(responder, exchange, hints);
    } catch {
      responder.send(exchange, 400, 'text/plain; charset=utf-8', 'Bad Request');
    }
  };
  const hintFor = (path: string): string | undefined => hints?.find(path).text;
  const enter =
    options.scopes === undefined ? dispatch : scopeGate(pipeline, responder, options.scopes, hintFor, dispatch);
  return (request, response, connection) =>
    enter({ request, response, connection, target: parseTarget(request.url ?? ''), scopes: null });
}

/** Health and reflection are open to everybody by design: they reveal only that the process runs, and its schema. */
function withOwnProcedures(access: AccessTable): AccessTable {
  return new Map([...OWN_PROCEDURES.map((procedure): [string, Access] => [procedure, ANONYMOUS]), ...access]);
}
