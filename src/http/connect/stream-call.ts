import { Code, ConnectError, type HandlerContext } from '@connectrpc/connect';
import type { Shares } from '../caller/shares.js';
import { ServiceError } from '../../lib/errors/service-error.js';
import type { Call } from '../call.js';
import type { Exchange } from '../exchange.js';
import { type Door, procedureName } from '../method.js';
import type { Pipeline } from '../pipeline.js';
import type { StreamContext } from '../server-stream.js';
import { toConnectError } from './library-error.js';

/**
 * Runs a long-lived server stream. Throws ConnectError. `admitted` runs once the stream is counted; the call is logged
 * when it ends.
 * @param shares those of streams alone, so that open streams cost nobody a unary call
 */
export async function* runStreamCall<T>(
  pipeline: Pipeline,
  shares: Shares,
  exchange: Exchange,
  context: HandlerContext,
  admitted: () => void,
  work: (stream: StreamContext) => AsyncIterable<T>,
): AsyncIterable<T> {
  const door = context.protocolName as Door;
  const call = pipeline.open(procedureName(context.method), door, exchange, context.signal);
  const ending = new AbortController();
  const { signal } = ending;
  try {
    await new Promise<void>((resolve, reject) => pipeline.admit(call, resolve, reject));
    if (context.signal.aborted) throw new ServiceError('DEADLINE_EXCEEDED', 'the client has gone');
    hold(pipeline, shares, call, ending);
    context.signal.addEventListener('abort', () => ending.abort(context.signal.reason), { once: true });
    admitted();
    const dismiss = (): void => exchange.connection.dismiss?.();
    yield* work({ caller: call.caller, headers: context.requestHeader, signal, dismiss });
  } catch (error) {
    const wire = signal.aborted ? null : pipeline.settle(call, error);
    if (wire !== null) throw toConnectError(wire);
  }
  // Cancellation and draining are how such streams normally end, so neither is logged as a failure.
  pipeline.settle(call, null);
  if (signal.aborted) throw ConnectError.from(signal.reason, Code.Canceled);
}

/** Counts the stream until its response closes: a client that stops reading keeps the handler from ever returning. */
function hold(pipeline: Pipeline, shares: Shares, call: Call, ending: AbortController): void {
  const { connection, response, attested } = call;
  if (!shares.take(connection.peerKey, attested, 1))
    throw new ServiceError('RESOURCE_EXHAUSTED', 'too many open streams');
  const release = connection.holdOpen?.(() =>
    ending.abort(new ConnectError('the server is draining: connect again', Code.Unavailable)),
  );
  response.once('close', () => {
    release?.();
    shares.giveBack(connection.peerKey, attested, 1);
    ending.abort();
    pipeline.settle(call, null);
  });
}
