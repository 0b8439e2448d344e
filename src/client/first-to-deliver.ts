// A KMS may accept a call and then stay silent for longer than the caller waits, so calls to several overlap.
import { withTimeLimit } from '../lib/async/time-limit.ts';

/** Milliseconds after which the next KMS is asked too. No call to a KMS does harm when it is repeated. */
const PATIENCE_MS = 10_000;

/**
 * Begins an attempt for each turn, when the one before has failed or is overdue. An overdue attempt goes on, and may
 * still be the first to deliver.
 * @param attempt resolves with null for a failure after which the others are still asked
 * @returns null when all have failed
 * @throws what an attempt throws before another has delivered
 */
export function firstToDeliver<Turn, T extends object>(
  turns: AsyncIterable<Turn>,
  attempt: (turn: Turn) => Promise<T | null>,
): Promise<T | null> {
  const result = new Promise<T | null>((resolve, reject) => {
    let isOver = false;
    const run = async (turn: Turn): Promise<void> => {
      try {
        const delivered = await attempt(turn);
        if (delivered === null) return;
        resolve(delivered);
      } catch (error) {
        reject(error);
      }
      isOver = true;
    };
    const runAll = async (): Promise<null> => {
      const attempts: Promise<void>[] = [];
      for await (const turn of turns) {
        if (isOver) break;
        const running = run(turn);
        attempts.push(running);
        await withTimeLimit(Promise.race([running, result]), PATIENCE_MS, () => undefined);
        if (isOver) break;
      }
      await Promise.all(attempts);
      return null;
    };
    runAll().then(resolve, reject);
  });
  return result;
}
