import { abandoned, EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { outcomeOf } from './quote-outcome.ts';

export interface QueueOptions {
  /** Milliseconds a caller waits. */
  readonly deadlineMs: number;
  readonly signal: AbortSignal | null;
  /**
   * `result`: the deadline and the signal apply until the task ends. `turn`: they apply only until it begins, for tasks
   * whose outcome the caller must learn; such a task needs a time limit of its own.
   */
  readonly waitsFor: 'result' | 'turn';
}

/** Runs tasks one after the other, in the order they came. */
export interface SerialQueue {
  /**
   * At the deadline, or when the signal aborts, the caller gets its error at once. A task that has begun keeps its turn
   * until it settles, because the device behind it is still busy.
   * @throws EvidenceSourceError DEVICE_BUSY when the queue is full, DEVICE_TIMEOUT when abandoned; else what the task
   *   throws
   */
  run<T>(task: () => Promise<T>, options: QueueOptions): Promise<T>;
}

/** Runs a task, and never rejects. Calling the result settles the caller's promise. */
type Entry = () => Promise<() => void>;

/** A queue with one running task and at most `maxWaiting` behind it. */
export function createSerialQueue({ maxWaiting }: { readonly maxWaiting: number }): SerialQueue {
  const waiting: Entry[] = [];
  let running = false;

  async function drain(): Promise<void> {
    running = true;
    for (let entry = waiting.shift(); entry !== undefined; entry = waiting.shift()) {
      // The caller continues only after the next task has left the queue, and so finds a free place in it.
      (await entry())();
    }
    running = false;
  }

  function forget(entry: Entry): void {
    const at = waiting.indexOf(entry);
    if (at >= 0) waiting.splice(at, 1);
  }

  function run<T>(task: () => Promise<T>, { deadlineMs, signal, waitsFor }: QueueOptions): Promise<T> {
    if (signal?.aborted === true) return Promise.reject(abandoned(signal.reason));
    if (running && waiting.length >= maxWaiting) {
      return Promise.reject(
        new EvidenceSourceError('DEVICE_BUSY', `${maxWaiting} requests are waiting for the device already`),
      );
    }
    return new Promise<T>((resolve, reject) => {
      const onTimeout = (): void =>
        leave(new EvidenceSourceError('DEVICE_TIMEOUT', `no evidence within ${deadlineMs} ms`));
      const onAbort = (): void => leave(abandoned(signal?.reason));
      const timer = setTimeout(onTimeout, deadlineMs);
      signal?.addEventListener('abort', onAbort, { once: true });
      const stay = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', onAbort);
      };
      const entry: Entry = async () => {
        if (waitsFor === 'turn') stay();
        const outcome = await outcomeOf(task);
        stay();
        return () => (outcome.ok ? resolve(outcome.value) : reject(outcome.error));
      };
      const leave = (error: EvidenceSourceError): void => {
        stay();
        forget(entry);
        reject(error);
      };
      waiting.push(entry);
      if (!running) void drain();
    });
  }

  return { run };
}
