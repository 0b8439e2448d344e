// The calls of a process take turns, so that a burst needs neither many files nor many of the agent's connections.
// The global timers are those that an application's tests replace.
import { clearTimeout, setTimeout } from 'node:timers';

/** Calls in progress in one queue. As many connections are kept, so a burst opens no others. */
const MAX_IN_PROGRESS = 16;
/** A queue with responses this quick will end. One of slow quotes could grow for ever, so its calls time out. */
const QUICK_MS = 1_000;

const queues = new Map<string, CallQueue>();

interface Waiting {
  /** Returns false if the call has timed out. */
  readonly begin: () => boolean;
  next?: Waiting;
}

/** Each method of each agent has its own queue, so calls that wait for a quote or for the KMS hold up no other method. */
export class CallQueue {
  readonly #name: string;
  #inProgress = 0;
  #first: Waiting | undefined;
  #last: Waiting | undefined;
  #answeredAt = -Infinity;
  #quickAt = -Infinity;

  static of(endpoint: string | undefined, path: string): CallQueue {
    const name = `${path} ${endpoint ?? ''}`;
    const queue = queues.get(name) ?? new CallQueue(name);
    queues.set(name, queue);
    return queue;
  }

  private constructor(name: string) {
    this.#name = name;
  }

  /**
   * @param call gets the milliseconds that it has left. Its wait counts only since the agent's last response
   * @returns null if the call got no turn in time
   */
  async run<T>(timeoutMs: number, call: (leftMs: number) => Promise<T>): Promise<T | null> {
    const queuedAt = performance.now();
    if (this.#inProgress < MAX_IN_PROGRESS) this.#inProgress++;
    else if (!(await this.#turn(timeoutMs))) return null;
    try {
      const begunAt = performance.now();
      const leftMs = Math.max(queuedAt, this.#answeredAt) + timeoutMs - begunAt;
      if (leftMs <= 0) return null;
      const result = await call(leftMs);
      this.#answeredAt = performance.now();
      if (this.#answeredAt - begunAt < QUICK_MS) this.#quickAt = this.#answeredAt;
      return result;
    } finally {
      this.#passOn();
    }
  }

  #turn(timeoutMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      let isWaiting = true;
      const check = (): void => {
        const leftMs = this.#quickAt + timeoutMs - performance.now();
        isWaiting = leftMs > 0;
        if (isWaiting) timer = setTimeout(check, leftMs).unref();
        else resolve(false);
      };
      let timer = setTimeout(check, timeoutMs).unref();
      const waiting: Waiting = {
        begin() {
          clearTimeout(timer);
          resolve(true);
          return isWaiting;
        },
      };
      if (this.#first === undefined) this.#first = waiting;
      else if (this.#last !== undefined) this.#last.next = waiting;
      this.#last = waiting;
    });
  }

  #passOn(): void {
    while (this.#first !== undefined) {
      const { begin, next } = this.#first;
      this.#first = next;
      if (begin()) return;
    }
    if (--this.#inProgress === 0) queues.delete(this.#name);
  }
}
