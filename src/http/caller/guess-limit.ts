import { setTimeout as sleep } from 'node:timers/promises';
import { BoundedMap } from '../../lib/async/bounded-map.ts';

/** A peer has this many failures without a delay, and regains one in each interval. */
const FREE = 10;
const INTERVAL_MS = 1_000;
const MAX_WAIT_MS = 5_000;

/**
 * Slows down a peer that presents wrong credentials. The delay comes before the check: otherwise a guesser would ask in
 * parallel, and take silence for a refusal. What would wait too long is not checked.
 */
export function createGuessLimit(
  now = (): number => performance.now(),
  pause = (ms: number): Promise<void> => sleep(ms, undefined, { ref: false }),
): (peer: string, check: () => Promise<boolean | 'busy'>) => Promise<boolean | 'busy'> {
  const peers = new BoundedMap<{ paidAt: number }>({ capacity: 4096, maxKeyLength: 64 });
  return async (peer, check) => {
    const debt = peers.getOrCreate(peer, () => ({ paidAt: 0 }));
    const paidAt = Math.max(debt.paidAt, now()) + INTERVAL_MS;
    const waitMs = paidAt - now() - FREE * INTERVAL_MS;
    if (waitMs > MAX_WAIT_MS) return 'busy';
    debt.paidAt = paidAt;
    if (waitMs > 0) await pause(waitMs);
    const result = await check();
    if (result !== false) debt.paidAt -= INTERVAL_MS;
    return result;
  };
}
