import {
  type ConnectRouter,
  type ContextKey,
  createConnectRouter,
  createContextKey,
  createContextValues,
  type HandlerContext,
} from '@connectrpc/connect';
import { universalRequestFromNodeRequest, universalResponseToNodeResponse } from '@connectrpc/connect-node';
import type { UniversalHandler } from '@connectrpc/connect/protocol';
import { ServiceError } from '../../lib/errors/service-error.js';
import type { Caller } from '../caller/caller.js';
import type { Shares } from '../caller/shares.js';
import { BodyClaim, LEAST_CLAIM } from '../body-claim.js';
import { type BodyLimits, noRoom } from '../body.js';
import type { Call } from '../call.js';
import { nodeResponse } from '../connection.js';
import { toWireError } from '../error-map.js';
import { type Exchange, headerValue } from '../exchange.js';
import { type Door, procedureName } from '../method.js';
import type { Pipeline } from '../pipeline.js';
import { NO_ROOM_FOR_ANSWER, type Responder } from '../respond.js';
import type { StreamContext } from '../server-stream.js';
import { piecesOf, whenClosed } from '../unsent-answers.js';
import { settleAuthority } from './authority.js';
import { registryOf } from './codec.js';
import { toConnectError } from './library-error.js';
import { asOwnGrpc } from './library-grpc.js';
import { callUnary, COMPRESSIONS, emptyMessage, protocolOf } from './library-unary.js';
import { isGrpc, refuseMediaType } from './refusals.js';
import { runStreamCall } from './stream-call.js';
import { clientTimeout, timeoutHeader } from './timeout.js';
import type { UnaryMethod } from './unary-call.js';

/** A timer of Node that is set for longer fires at once. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;

/** Context of a request that the Connect library passes through to the handlers here. */
interface Origin {
  readonly exchange: Exchange;
  /** True once the request became a call of the pipeline, which then writes the audit record. */
  called: boolean;
  /** Lifts the time limit of a request that has become a long-lived stream. */
  readonly keepOpen: () => void;
  /** Takes the place of the empty message that the library answers with; see `callUnary`. */
  large: Uint8Array | null;
}

const ORIGIN: ContextKey<Origin | null> = createContextKey<Origin | null>(null, {
  description: 'origin of the request',
});

/** Runs a request that came through the Connect library in the pipeline. Rejects with ConnectError. */
export type RunCall = <T extends object>(context: HandlerContext, work: (call: Call) => T | Promise<T>) => Promise<T>;

/** The same for a long-lived server stream. */
export type RunStream = <T>(
  context: HandlerContext,
  work: (stream: StreamContext) => AsyncIterable<T>,
) => AsyncIterable<T>;

/** Adds routes without a `MethodBinding`, e.g. streams. */
export type ExtraRoutes = (router: ConnectRouter, run: RunCall, runStream: RunStream) => void;

export interface FallbackOptions {
  readonly pipeline: Pipeline;
  readonly responder: Responder;
  readonly bodies: BodyLimits;
  readonly callMs: number;
  readonly methods: readonly UnaryMethod[];
  readonly streamShares: Shares;
}

/**
 * Serves streams, gRPC-Web and less common unary requests with the Connect library, over the same pipeline.
 *
 * The library's own Node adapter is not used: it lets a request with a malformed Host end the process and logs to the
 * console. Its public parts, router and converters, are.
 */
export class ConnectFallback {
  readonly #pipeline: Pipeline;
  readonly #responder: Responder;
  readonly #bodies: BodyLimits;
  readonly #callMs: number;
  readonly #handlers: ReadonlyMap<string, UniversalHandler>;
  /** Paths of the methods that read their requests themselves. */
  readonly #unary: ReadonlySet<string>;

  constructor(
    { pipeline, responder, bodies, callMs, methods, streamShares }: FallbackOptions,
    extra: readonly ExtraRoutes[],
  ) {
    this.#pipeline = pipeline;
    this.#responder = responder;
    this.#bodies = bodies;
    this.#callMs = callMs;
    const router = createConnectRouter({ acceptCompression: [...COMPRESSIONS], readMaxBytes: bodies.size });
    const run: RunCall = (context, work) => this.#run(context, work);
    for (const unary of methods)
      router.rpc(
        unary.method,
        (_, context) => callUnary(unary, called(context), (bytes) => this.#sendLarge(context, bytes)),
        { jsonOptions: { registry: registryOf(unary.method.output) } },
      );
    this.#unary = new Set(methods.map(({ procedure }) => `/${procedure}`));
    const runStream: RunStream = (context, work) => {
      const admitted = (): void => context.values.get(ORIGIN)?.keepOpen();
      return runStreamCall(pipeline, streamShares, called(context), context, admitted, work);
    };
    for (const add of extra) add(router, run, runStream);
    this.#handlers = new Map(router.handlers.map((handler) => [handler.requestPath, handler]));
  }

  /** Answers the request if its path is a procedure; otherwise returns false and does nothing. */
  serve(exchange: Exchange): boolean {
    const handler = this.#handlers.get(exchange.target.path);
    if (handler === undefined) return false;
    if (!settleAuthority(exchange.request))
      this.#responder.send(exchange, 400, 'text/plain; charset=utf-8', 'Bad Request');
    else {
      const caller = exchange.connection.caller();
      if (caller instanceof Promise) void caller.then((known) => this.#serve(exchange, handler, known));
      else this.#serve(exchange, handler, caller);
    }
    return true;
  }

  /**
   * Counts the request against the buffer budget from the start until it is answered. It becomes a call of the pipeline
   * once there is a message.
   */
  #serve(exchange: Exchange, handler: UniversalHandler, caller: Caller): void {
    const { connection, target } = exchange;
    if (exchange.request.destroyed) {
      this.#recordUncalled(exchange);
      return;
    }
    const claim = new BodyClaim(this.#bodies.shares, connection.peerKey, caller.evidence.status === 'verified');
    if (!claim.add(0)) {
      this.#refuseBusy(exchange);
      return;
    }
    const response = nodeResponse(exchange.response);
    const request = response.req;
    // Nothing else limits how long the body of an HTTP/2 request or the messages of a stream may take.
    const timer = setTimeout(() => response.destroy(), this.#callMs + this.#bodies.arrivalMs);
    const keepOpen = (): void => {
      clearTimeout(timer);
      if (!claim.isLarge) claim.release();
    };
    const origin: Origin = { exchange, called: false, keepOpen, large: null };
    whenClosed(exchange.response, () => {
      claim.release();
      clearTimeout(timer);
      if (!origin.called) this.#recordUncalled(exchange);
    });
    // Routing is done; the library expects the origin form (RFC 9112 section 3.2.1).
    request.url = target.query === null ? target.path : `${target.path}?${target.query}`;
    const values = createContextValues().set(ORIGIN, origin);
    const head = universalRequestFromNodeRequest(request, response, undefined, values);
    const protocol = protocolOf(exchange);
    if ((clientTimeout(exchange.request, protocol) ?? 0) > LONGEST_TIMER_MS)
      head.header.delete(timeoutHeader(protocol));
    const isUnary = this.#unary.has(target.path);
    if (isUnary) head.header.delete('content-length');
    const chunks = request.iterator({ destroyOnReturn: false });
    // The rest of a refused body is discarded, or the next request on this connection would wait behind it.
    const discard = (): void => void request.resume();
    response.once('finish', () => void chunks.return?.().then(discard, discard));
    handler({ ...head, body: isUnary ? emptyMessage(exchange) : this.#claimed(chunks, claim, isCompressed(exchange)) })
      .then((answer) => (isGrpc(exchange.request) ? asOwnGrpc(answer) : { answer }))
      .then((outcome) => {
        if ('trailersOnly' in outcome) return this.#responder.failGrpc(exchange, outcome.trailersOnly);
        const { answer } = outcome;
        if (answer.status === 415) return refuseMediaType(this.#responder, exchange, handler.method);
        if (origin.large !== null) answer.header?.delete('content-length');
        const counted = answer.body === undefined ? answer : { ...answer, body: this.#counted(answer.body, origin) };
        return universalResponseToNodeResponse(counted, this.#responder.prepare(exchange));
      })
      .catch(() => response.destroy());
  }

  #sendLarge(context: HandlerContext, bytes: Uint8Array): void {
    const origin = context.values.get(ORIGIN);
    const release = origin === null ? null : this.#responder.unsent.hold(origin.exchange.connection, bytes);
    if (origin === null || release === null) throw new ServiceError('RESOURCE_EXHAUSTED', NO_ROOM_FOR_ANSWER);
    whenClosed(origin.exchange.response, release);
    origin.large = bytes;
  }

  /** Counts each message until the library asks for the next, which it does when the client has taken this one. */
  async *#counted(messages: AsyncIterable<Uint8Array>, origin: Origin): AsyncIterable<Uint8Array> {
    const { connection, response } = origin.exchange;
    let release: (() => void) | null = null;
    whenClosed(response, () => release?.());
    for await (const message of messages) {
      const { large } = origin;
      origin.large = null;
      if (large !== null) yield* piecesOf(large, response);
      else if (message.length <= LEAST_CLAIM) yield message;
      else {
        release = response.destroyed ? null : this.#responder.unsent.hold(connection, message);
        if (release === null) throw noRoom();
        yield message;
        release();
      }
    }
  }

  /**
   * Passes on the chunks of a body while the budget has room for them. The library decodes the message on the last one.
   */
  async *#claimed(body: AsyncIterable<Uint8Array>, claim: BodyClaim, compressed: boolean): AsyncIterable<Uint8Array> {
    for await (const chunk of body) {
      if (!claim.add(chunk.length)) throw toConnectError(toWireError(noRoom()));
      if (compressed || claim.isLarge) await new Promise<void>((resolve) => this.#bodies.inTurn(claim, resolve));
      yield chunk;
    }
  }

  #refuseBusy(exchange: Exchange): void {
    this.#record(exchange, new ServiceError('RESOURCE_EXHAUSTED', 'too many calls in progress'));
    // Every protocol defines what status 503 means, so the refusal needs no encoder.
    this.#responder.send(exchange, 503, 'text/plain; charset=utf-8', 'Service Unavailable');
  }

  /** Audits a request that ended before a handler was called: refused by the library, or broken off by the client. */
  #recordUncalled(exchange: Exchange): void {
    this.#record(exchange, new ServiceError('INVALID_ARGUMENT', 'not a request of this procedure'));
  }

  #record(exchange: Exchange, error: ServiceError): void {
    this.#pipeline.settle(this.#pipeline.open(exchange.target.path.slice(1), protocolOf(exchange), exchange), error);
  }

  #run<T extends object>(context: HandlerContext, work: (call: Call) => T | Promise<T>): Promise<T> {
    const door = context.protocolName as Door;
    const call = this.#pipeline.open(procedureName(context.method), door, called(context), context.signal);
    return new Promise((resolve, reject) => {
      const fail = (error: unknown): void => {
        const wire = this.#pipeline.settle(call, error);
        if (wire !== null) reject(toConnectError(wire));
      };
      const done = (answer: T): void => {
        this.#pipeline.settle(call, null);
        resolve(answer);
      };
      this.#pipeline.admit(
        call,
        () => this.#pipeline.perform(call, () => work(call), context.timeoutMs() ?? null, done, fail),
        fail,
      );
    });
  }
}

/** True if a small body can expand to a large message. */
function isCompressed(exchange: Exchange): boolean {
  return ['content-encoding', 'grpc-encoding'].some(
    (name) => (headerValue(exchange.request, name) ?? 'identity') !== 'identity',
  );
}

/** The request behind a handler's context, which from now on is a call of the pipeline. */
function called(context: HandlerContext): Exchange {
  const origin = context.values.get(ORIGIN);
  if (origin === null) throw new TypeError('a call without an origin');
  origin.called = true;
  return origin.exchange;
}
