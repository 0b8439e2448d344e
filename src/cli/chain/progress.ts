import type { Chain } from '../../kms/policy/chain/chain.ts';
import { withProgress } from '../progress.ts';
import { EventReader } from './event-reader.ts';

/** Runs `work` with a reader of events, and shows how far it has come. */
export function withEventReader<T>(chain: Chain, work: (events: EventReader) => Promise<T>): Promise<T> {
  const events = new EventReader(chain);
  const describe = (): string => {
    const requests = chain.lines.reduce((sum, { counts }) => sum + counts.requests, 0);
    const task = events.reached === null ? 'Reading the chain' : `Searching events, back at block ${events.reached}`;
    return `${task}, ${requests} requests`;
  };
  return withProgress(describe, () => work(events));
}
