import type { DescMessage } from '@bufbuild/protobuf';
import type { UnaryHandler } from '../../http/method.ts';
import type { CallSize, CallScheduler } from '../../lib/async/call-scheduler.ts';

/**
 * Queues the handler behind the other expensive calls of the process. It is skipped if the client has gone or its
 * deadline has passed in the meantime. Throws or rejects as the handler, and as `CallScheduler.run`.
 */
export function scheduled<I extends DescMessage, O extends DescMessage>(
  turns: CallScheduler,
  size: CallSize,
  handler: UnaryHandler<I, O>,
): UnaryHandler<I, O> {
  return (request, call) =>
    turns.run(
      size,
      () => handler(request, call),
      () => call.watch(),
    );
}
