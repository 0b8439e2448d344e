import { Code, ConnectError, type HandlerContext } from '@connectrpc/connect';
import type { Shares } from '../caller/shares.js';
import { ServiceError } from '../../lib/errors/service-error.js';
import type { Call } from '../call.js';
import type { Exchange } from '../exchange.js';
import { type Door, procedureName } from '../method.js';
import type { Pipeline } from '../pipeline.js';
import type { StreamContext } from '../server-stream.js';
import { toConnectError } from './library-error.js';

/** Runs long-lived server streams. They have shares of their own, so that open streams cost nobody a unary call. */
export class StreamCalls {
  readonly #pipeline: Pipeline;
  readonly #shares: Shares;

  constructor(pipeline: Pipeline, shares: Shares) {
    this.#pipeline = pipeline;
    this.#shares = shares;
  }

  /** Throws ConnectError. `admitted` runs once the stream is counted; the call is logged when it ends. */
  async *run<T>(
    exchange: Exchange,
    context: HandlerContext,
    admitted: () => void,
    work: (stream: StreamContext) => AsyncIterable<T>,
  ): AsyncIterable<T> {
    const door = context.protocolName as Door;
    const call = this.#pipeline.open(procedureName(context.method), door, exchange, context.signal);
    const ending = new AbortController();
    const { signal } = ending;
    try {
      await new Promise<void>((resolve, reject) => this.#pipeline.admit(call, resolve, reject));
      if (context.signal.aborted) throw new ServiceError('DEADLINE_EXCEEDED', 'the client has gone');
      this.#hold(exchange, call, ending);
      context.signal.addEventListener('abort', () => ending.abort(context.signal.reason), { once: true });
      admitted();
      const dismiss = (): void => exchange.connection.dismiss?.();
      yield* work({ caller: call.caller, headers: context.requestHeader, signal, dismiss });
    } catch (error) {
      const wire = signal.aborted ? null : this.#pipeline.settle(call, error);
      if (wire !== null) throw toConnectError(wire);
    }
    // Cancellation and draining are how such streams normally end, so neither is logged as a failure.
    this.#pipeline.settle(call, null);
    if (signal.aborted) throw ConnectError.from(signal.reason, Code.Canceled);
  }

  /** Counts the stream until its response closes: a client that stops reading keeps the handler from ever returning. */
  #hold({ connection, response }: Exchange, call: Call, ending: AbortController): void {
    const { attested } = call;
    if (!this.#shares.take(connection.peerKey, attested, 1))
      throw new ServiceError('RESOURCE_EXHAUSTED', 'too many open streams');
    const release = connection.holdOpen?.(() =>
      ending.abort(new ConnectError('the server is draining: connect again', Code.Unavailable)),
    );
    response.once('close', () => {
      release?.();
      this.#shares.giveBack(connection.peerKey, attested, 1);
      ending.abort();
      this.#pipeline.settle(call, null);
    });
  }
}
