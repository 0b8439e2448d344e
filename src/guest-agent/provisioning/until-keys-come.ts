import { setTimeout as delay } from 'node:timers/promises';
import { backoff, type BackoffRange } from '../../lib/async/backoff.ts';
import { DstackError } from '../../lib/errors/base.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';

/** Milliseconds between attempts. */
const PAUSE: BackoffRange = { first: 1_000, most: 60_000 };

export interface KeyAttempts {
  /** Called after each failed attempt; the next one follows in `pauseMs` milliseconds. */
  readonly onFailure: (error: unknown, pauseMs: number) => void;
  /** Ends the attempts. */
  readonly signal: AbortSignal;
}

/**
 * Repeats `obtain` until it succeeds: a KMS that is away comes back, and an application that it refuses may be
 * registered later. Pauses differ by chance, so that the machines of a site do not all ask at the same moment.
 * @throws ConfigError and bugs in this program, which stay as they are; the reason of `signal`
 */
export async function untilKeysCome<T>(obtain: () => Promise<T>, { onFailure, signal }: KeyAttempts): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      const keys = await obtain();
      signal.throwIfAborted();
      return keys;
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof DstackError) || error instanceof ConfigError) throw error;
      const pauseMs = Math.round(backoff(attempt, PAUSE, Math.random));
      onFailure(error, pauseMs);
      await delay(pauseMs, undefined, { signal });
    }
  }
}
