import type { DescMessage, DescMethodServerStreaming, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import type { Caller } from './caller/caller.ts';

export interface StreamContext {
  /** As identified when the stream began. */
  readonly caller: Caller;
  /** Request headers, which are gRPC's metadata. */
  readonly headers: Headers;
  /** Aborted when the client leaves, its deadline passes, or the listener drains or stops. */
  readonly signal: AbortSignal;
  /** See `Connection.dismiss`. */
  readonly dismiss: () => void;
}

/** Yields messages for as long as it likes. Must return or throw soon after the signal is aborted. */
export type StreamHandler<I extends DescMessage, O extends DescMessage> = (
  request: MessageShape<I>,
  stream: StreamContext,
) => AsyncIterable<MessageInitShape<O>>;

/** A server-streaming method. Like any method it needs an entry in the access table. */
export interface StreamBinding {
  readonly method: DescMethodServerStreaming;
  readonly handler: StreamHandler<DescMessage, DescMessage>;
}

export function bindStream<I extends DescMessage, O extends DescMessage>(
  method: DescMethodServerStreaming<I, O>,
  handler: StreamHandler<I, O>,
): StreamBinding {
  return { method, handler: handler as unknown as StreamBinding['handler'] };
}
