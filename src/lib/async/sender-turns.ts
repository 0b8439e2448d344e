import { FairLanes } from './fair-lanes.ts';

/** Runs `work` when it is the sender's turn. `work` must not throw. */
export type Schedule = (sender: string, work: () => void) => void;

interface TurnOptions {
  /** A piece that takes less than this causes no pause. */
  readonly ordinaryMs?: number;
  /** Monotonic time in milliseconds. */
  readonly now?: () => number;
}

/**
 * Runs expensive work that anybody can send one piece at a time, alternating between senders. So a burst from one
 * sender delays nobody else. A single piece runs at once.
 * @param rest the pause after each piece, as a multiple of the time it took; 0 for one turn of the event loop
 */
export function senderTurns(
  rest: number,
  { ordinaryMs = 0, now = () => performance.now() }: TurnOptions = {},
): Schedule {
  const lanes = new FairLanes<() => void>();
  let working = false;
  const next = (): void => {
    const work = lanes.take();
    working = work !== undefined;
    if (work === undefined) return;
    const from = now();
    try {
      work();
    } finally {
      // Also after work that throws all the same: the others still get their turn.
      if (rest === 0) setImmediate(next);
      // The Connect library decodes a body in promise jobs, which have all run by this tick.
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
    lanes.add(sender, work);
    if (working) return;
    working = true;
    setImmediate(next);
  };
}
