import { ServiceError } from '../errors/service-error.ts';
import { FairLanes } from './fair-lanes.ts';

/**
 * Runs `work` when it is the sender's turn. `work` must not throw.
 * @throws ServiceError RESOURCE_EXHAUSTED when the queue is full
 */
export type WorkQueue = (sender: string, work: () => void) => void;

/**
 * libuv accepts one connection in each tick. A crowd with a connection for each call would therefore wait in the kernel's
 * queue, where a cheap call cannot pass it. So up to this many ticks in a row that bring a connection start no work.
 */
const ACCEPTING_TICKS = 16;

interface QueueOptions {
  /** Pieces that may wait. Without it, a budget of the callers must bound them. */
  readonly limit?: number;
  /** Pieces that start in one tick. Those that take their steps together cost less, with warm CPU caches. */
  readonly perTick?: number;
  /** The pause after each piece, as a multiple of the time it took. */
  readonly rest?: number;
  /** A piece that takes less than this causes no pause. */
  readonly ordinaryMs?: number;
  /** Counts the connections that the process has accepted. */
  readonly connections?: () => number;
  /** Monotonic time in milliseconds. */
  readonly now?: () => number;
}

/**
 * A queue for work that blocks the event loop. It starts few pieces in each tick, and alternates between senders, so a burst
 * delays neither cheap calls nor other senders.
 */
export function workQueue({
  limit = Infinity,
  perTick = 1,
  rest = 0,
  ordinaryMs = 0,
  connections = () => 0,
  now = () => performance.now(),
}: QueueOptions = {}): WorkQueue {
  const lanes = new FairLanes<() => void>();
  let working = false;
  let [accepted, skipped] = [0, 0];
  const next = (): void => {
    const isAccepting = accepted !== connections();
    accepted = connections();
    if (isAccepting && skipped++ < ACCEPTING_TICKS) return void setImmediate(next);
    skipped = 0;
    working = lanes.size > 0;
    if (!working) return;
    const from = now();
    try {
      for (let left = perTick; left > 0; left--) lanes.take()?.();
    } finally {
      // Also after work that throws all the same: the others still get their turn.
      if (rest === 0) setImmediate(next);
      // Work may go on in promise jobs, which have all run by this tick.
      else queueMicrotask(() => process.nextTick(pauseAfter, from));
    }
  };
  const pauseAfter = (from: number): void => {
    const took = now() - from;
    const pause = took < ordinaryMs ? 0 : rest * took;
    if (pause < 1) setImmediate(next);
    else setTimeout(next, pause);
  };
  return (sender, work) => {
    if (lanes.size >= limit) throw new ServiceError('RESOURCE_EXHAUSTED', 'too many calls wait for their turn');
    lanes.add(sender, work);
    if (working) return;
    working = true;
    setImmediate(next);
  };
}
