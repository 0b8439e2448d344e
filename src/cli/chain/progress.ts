import type { Chain } from '../../kms/policy/chain/chain.js';
import { EventReader } from './event-reader.js';

const INTERVAL_MS = 1_000;
const CLEAR_LINE = '\r\u001b[K';

export interface ProgressOutput {
  readonly isTTY?: boolean;
  write(text: string): unknown;
}

/** Runs `work` with a reader of events. A terminal gets one line that says how far it has come, and is erased afterwards. */
export async function withProgress<T>(
  chain: Chain,
  work: (events: EventReader) => Promise<T>,
  output: ProgressOutput = process.stderr,
): Promise<T> {
  const events = new EventReader(chain);
  if (output.isTTY !== true) return work(events);
  let isShown = false;
  const timer = setInterval(() => {
    const requests = chain.lines.reduce((sum, { counts }) => sum + counts.requests, 0);
    const task = events.reached === null ? 'Reading the chain' : `Searching events, back at block ${events.reached}`;
    output.write(`${CLEAR_LINE}${task} (${requests} requests)`);
    isShown = true;
  }, INTERVAL_MS);
  try {
    return await work(events);
  } finally {
    clearInterval(timer);
    if (isShown) output.write(CLEAR_LINE);
  }
}
