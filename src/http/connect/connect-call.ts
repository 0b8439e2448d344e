import { setImmediate as nextTurn } from 'node:timers/promises';
import type { DescMethod } from '@bufbuild/protobuf';
import { Code, ConnectError, type HandlerContext } from '@connectrpc/connect';
import { codeFromString } from '@connectrpc/connect/protocol-connect';
import { ErrorDetailSchema } from '../../../gen/dstack/errors/v1/errors_pb.ts';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';
import type { BodyLimits } from '../body.ts';
import type { Call } from '../call.ts';
import type { Shares } from '../caller/shares.ts';
import { type Exchange, headerValue } from '../exchange.ts';
import { isLarge } from '../large-answers.ts';
import { type Door, procedureName } from '../method.ts';
import type { Pipeline } from '../pipeline.ts';
import type { StreamContext } from '../server-stream.ts';
import { whenClosed } from '../unsent-answers.ts';

export interface CallLimits {
  readonly pipeline: Pipeline;
  readonly bodies: BodyLimits;
  readonly callMs: number;
  /** Streams have shares of their own, so that open streams cost nobody a unary call. */
  readonly streamShares: Shares;
}

/** The library makes several copies of an answer for each caller, so it gets one large answer in each turn of the loop. */
let largeAnswers: Promise<void> = Promise.resolve();

const clientHasGone = (): ServiceError => new ServiceError('DEADLINE_EXCEEDED', 'the client has gone');

/** Runs the implementation of a Connect method as a call of the pipeline. Its methods fail with ConnectError. */
export class ConnectCall {
  readonly method: DescMethod;
  readonly exchange: Exchange;
  readonly call: Call;
  readonly #limits: CallLimits;
  #state: 'not called' | 'running' | 'answered' = 'not called';
  #hasEnded = false;

  constructor(method: DescMethod, exchange: Exchange, limits: CallLimits) {
    this.method = method;
    this.exchange = exchange;
    this.call = limits.pipeline.open(procedureName(method), protocolOf(exchange), exchange);
    this.#limits = limits;
  }

  /** Records the call as failed, and returns the error for the library, with our code in a detail. */
  refuse(error: unknown): ConnectError {
    const wire = this.#limits.pipeline.settle(this.call, error);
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

  /** For a method that answers from its schema alone, and needs no further limit. */
  accept(): void {
    this.#state = 'answered';
  }

  /** Runs a handler under the limits and the deadline. */
  unary<T extends object>(context: HandlerContext, handler: (call: Call) => T | Promise<T>): Promise<T> {
    const { call } = this;
    const inTurn = (answer: T): T | Promise<T> => (isLarge(answer) ? this.#awaitTurn(answer) : answer);
    // A handler that returns at once needs no timer of the pipeline.
    const work = (): T | Promise<T> => {
      // No handler may run once its call has been recorded.
      if (call.settled) throw clientHasGone();
      const answer = handler(call);
      return answer instanceof Promise ? answer.then(inTurn) : inTurn(answer);
    };
    this.#state = 'running';
    return new Promise((resolve, reject) => {
      const done = (answer: T): void => {
        this.#state = 'answered';
        // The library does not end a response that has closed.
        if (this.#hasEnded) this.end(false);
        resolve(answer);
      };
      const fail = (error: unknown): void => reject(this.refuse(error));
      this.#limits.pipeline.perform(call, work, context.timeoutMs() ?? null, done, fail);
    });
  }

  async #awaitTurn<T>(answer: T): Promise<T> {
    await (largeAnswers = largeAnswers.then(() => nextTurn()));
    if (this.call.response.destroyed) throw clientHasGone();
    return answer;
  }

  /** Runs a long-lived server stream. The call is recorded when the stream ends. */
  async *stream<T>(context: HandlerContext, handler: (stream: StreamContext) => AsyncIterable<T>): AsyncIterable<T> {
    const { call } = this;
    const ending = new AbortController();
    const { signal } = ending;
    this.#state = 'running';
    try {
      if (call.settled || context.signal.aborted) throw clientHasGone();
      this.#holdOpen(ending);
      context.signal.addEventListener('abort', () => ending.abort(context.signal.reason), { once: true });
      const dismiss = (): void => call.connection.dismiss?.();
      yield* handler({ caller: call.caller, headers: context.requestHeader, signal, dismiss });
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

function protocolOf({ request }: Exchange): Door {
  const type = headerValue(request, 'content-type')?.toLowerCase() ?? '';
  if (type.startsWith('application/grpc-web')) return 'grpc-web';
  return type.startsWith('application/grpc') ? 'grpc' : 'connect';
}
