import { freePort } from '../../src/cli/dev/free-port.js';

const [LOWEST, RANGES, RANGE] = [14_000, 180, 100];
let next = 0;

/**
 * A port that stays free until a test listens on it, also between two starts of a service. The kernel gives none of these to
 * an outgoing connection or to a listener on port 0, and processes that run at the same time take from different ranges.
 */
export async function sparePort(): Promise<number> {
  const first = LOWEST + (process.pid % RANGES) * RANGE;
  for (let tried = 0; tried < RANGE; tried++) {
    const port = await freePort(first + (next++ % RANGE)).catch(() => null);
    if (port !== null) return port;
  }
  throw new Error(`ports ${first} to ${first + RANGE - 1} are all in use`);
}
