// Ties the calls of Connect's router to the pipeline: its gate, and the interceptors that only these protocols need.
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { DescMethod, Message } from '@bufbuild/protobuf';
import {
  Code,
  ConnectError,
  type ContextValues,
  createContextKey,
  type HandlerContext,
  type Interceptor,
} from '@connectrpc/connect';
import { codeFromString } from '@connectrpc/connect/protocol-connect';
import { ErrorDetailSchema } from '../../../gen/dstack/errors/v1/errors_pb.ts';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';
import type { Door } from '../audit-record.ts';
import type { BodyLimits } from '../body.ts';
import { type Call, clientHasGone } from '../call.ts';
import type { Shares } from '../caller/shares.ts';
import { type Exchange, headerValue } from '../exchange.ts';
import { isLarge } from '../large-answers.ts';
import { procedureName } from '../method.ts';
import type { Pipeline } from '../pipeline.ts';
import type { UnreadData } from '../unread-data.ts';
import { whenClosed } from '../unsent-answers.ts';

export interface CallLimits {
  readonly pipeline: Pipeline;
  readonly bodies: BodyLimits;
  readonly callMs: number;
  /** Streams have shares of their own, so that open streams cost nobody a unary call. */
  readonly streamShares: Shares;
}

const RPC = createContextKey<ConnectCall | null>(null);

function rpcIn(values: ContextValues): ConnectCall {
  const rpc = values.get(RPC);
  if (rpc === null) throw new TypeError('the router ran outside a call');
  return rpc;
}

export const requestGate = (context: HandlerContext): Promise<void> => rpcIn(context.values).gate(context);

/** The outermost interceptor of a unary call. It refuses dropped fields, and maps every error. */
export const unaryCalls: Interceptor = (next) => (request) => {
  const rpc = rpcIn(request.contextValues);
  // The library's signal has reasons that the error map does not know.
  return request.stream
    ? next(request)
    : rpc.unary(request.message, () => next({ ...request, signal: rpc.call.signal }));
};

let lastLarge: Promise<void> = Promise.resolve();

/** The library makes several copies of a response for each caller, so it gets one large response in each tick. */
export const largeResponses: Interceptor = (next) => async (request) => {
  const response = await next(request);
  if (!isLarge(response.message)) return response;
  await (lastLarge = lastLarge.then(() => nextTurn()));
  if (rpcIn(request.contextValues).call.response.destroyed) throw clientHasGone();
  return response;
};

/** Counts a server stream in place of the limits of unary calls. Its signal is also aborted when the listener drains. */
export const serverStreams: Interceptor = (next) => async (request) => {
  const ending = new AbortController();
  const response = await next({ ...request, signal: ending.signal });
  if (!response.stream) return response;
  return { ...response, message: rpcIn(request.contextValues).stream(response.message, request.signal, ending) };
};

/** Reflection answers from the schema alone, and needs no limit but that of its requests. */
export const reflectionCalls: Interceptor = (next) => (request) => {
  rpcIn(request.contextValues).accept();
  return next(request);
};

/** A call of Connect, gRPC or gRPC-Web. Its methods fail with ConnectError. */
export class ConnectCall {
  readonly method: DescMethod;
  readonly unread: UnreadData | undefined;
  readonly exchange: Exchange;
  readonly call: Call;
  readonly isJson: boolean;
  /** The fields of the request, as `UnreadData.checkNames` takes them. */
  sent: ReadonlyMap<string, string | null> = new Map();
  readonly #limits: CallLimits;
  #state: 'not called' | 'running' | 'answered' = 'not called';
  #hasEnded = false;

  constructor(method: DescMethod, unread: UnreadData | undefined, exchange: Exchange, limits: CallLimits) {
    const type = headerValue(exchange.request, 'content-type')?.toLowerCase() ?? '';
    this.method = method;
    this.unread = unread;
    this.exchange = exchange;
    this.isJson = type.includes('json');
    this.call = limits.pipeline.open(procedureName(method), protocolOf(type), exchange);
    this.call.values.set(RPC, this);
    this.#limits = limits;
    whenClosed(exchange.response, () => this.end(false));
  }

  async gate({ timeoutMs }: HandlerContext): Promise<void> {
    this.call.timeoutMs = timeoutMs;
    try {
      await this.#limits.pipeline.gate(this.call);
    } catch (error) {
      throw this.refuse(error);
    }
  }

  /** Records the call as failed, and returns the error for the library, with our code in a detail. */
  refuse(error: unknown): ConnectError {
    const { pipeline } = this.#limits;
    // gRPC's own services have errors of their own.
    if (error instanceof ConnectError) {
      pipeline.settle(this.call, invalidArgument(error.rawMessage));
      return error;
    }
    const wire = pipeline.settle(this.call, error);
    if (wire === null) return new ConnectError('internal error', Code.Internal);
    const details = [{ desc: ErrorDetailSchema, value: { code: wire.code, kmsCode: wire.kmsCode ?? '' } }];
    return new ConnectError(wire.message, codeFromString(wire.connectCode), undefined, details);
  }

  /** Records the call when its response is complete or closed. If its handler still runs, that handler's result does. */
  end(isUnencoded: boolean): void {
    this.#hasEnded = true;
    if (this.call.settled || this.#state === 'running') return;
    const { pipeline } = this.#limits;
    if (this.#state === 'not called') pipeline.settle(this.call, invalidArgument('not a request of this procedure'));
    else pipeline.settle(this.call, isUnencoded ? new Error('the answer could not be encoded') : null);
  }

  accept(): void {
    this.#state = 'answered';
  }

  async unary<Response>(request: Message, handle: () => Promise<Response>): Promise<Response> {
    this.#state = 'running';
    try {
      // No handler may run once its call has been recorded.
      if (this.call.settled) throw clientHasGone();
      this.unread?.checkNames(request, this.sent, this.isJson);
      this.unread?.checkPostQuery(request, this.exchange.target.query);
      const response = await handle();
      this.#state = 'answered';
      if (this.#hasEnded) this.end(false);
      return response;
    } catch (error) {
      throw this.refuse(error);
    }
  }

  /**
   * Passes on the messages of a long-lived stream. The call is recorded when the stream ends.
   * @param cancelled is aborted when the client leaves, or its deadline passes
   * @param ending of the handler's signal
   */
  async *stream<T>(messages: AsyncIterable<T>, cancelled: AbortSignal, ending: AbortController): AsyncIterable<T> {
    const { call } = this;
    const { signal } = ending;
    this.#state = 'running';
    try {
      if (call.settled || cancelled.aborted) throw clientHasGone();
      this.#holdOpen(ending);
      cancelled.addEventListener('abort', () => ending.abort(cancelled.reason), { once: true });
      yield* messages;
    } catch (error) {
      if (!signal.aborted) throw this.refuse(error);
    }
    // Cancellation and draining are how such streams normally end, so neither is logged as a failure.
    this.#limits.pipeline.settle(call, null);
    if (signal.aborted) throw ConnectError.from(signal.reason, Code.Canceled);
  }

  /** Counts the stream until its response closes: a client that stops reading keeps the handler from ever returning. */
  #holdOpen(ending: AbortController): void {
    const { pipeline, streamShares } = this.#limits;
    const { connection, response, attested, claim } = this.call;
    if (!streamShares.take(connection.peerKey, attested, 1))
      throw new ServiceError('RESOURCE_EXHAUSTED', 'too many open streams');
    if (claim?.isLarge === false) claim.release();
    const release = connection.holdOpen?.(() =>
      ending.abort(new ConnectError('the server is draining: connect again', Code.Unavailable)),
    );
    whenClosed(response, () => {
      release?.();
      streamShares.giveBack(connection.peerKey, attested, 1);
      ending.abort();
      pipeline.settle(this.call, null);
    });
  }
}

function protocolOf(contentType: string): Door {
  if (contentType.startsWith('application/grpc-web')) return 'grpc-web';
  return contentType.startsWith('application/grpc') ? 'grpc' : 'connect';
}
