import { DstackError, messageChain } from '../lib/errors/base.ts';
import type { Log } from '../lib/log/log.ts';
import { Counter } from '../lib/metrics/counter.ts';

/**
 * Handles uncaught errors and rejections (docs/design/serving.md). Before the process serves, one ends it.
 * Afterwards each is logged and counted, and costs only its own connection or call: a client that can trigger one must
 * not stop the service for everybody.
 */
export class UncaughtErrors {
  readonly counter = new Counter(
    'dstack_uncaught_errors_total',
    'Errors no code caught; each is a mistake in this program.',
  );
  #isServing = false;

  constructor(log: Log) {
    process.on('uncaughtException', (error: unknown, origin) => {
      this.counter.add();
      log.error(
        { origin, ...withoutValues(error) },
        this.#isServing ? 'uncaught error: please report it' : 'uncaught error before serving: the process ends',
      );
      if (!this.#isServing) process.exit(1);
    });
  }

  /** From now on, uncaught errors do not end the process. */
  serving(): void {
    this.#isServing = true;
  }
}

/** Keeps only kind and location of an error: messages of the language and of Node quote values, which may be keys. */
function withoutValues(error: unknown): object {
  if (!(error instanceof Error)) return { thrown: typeof error };
  const { name, stack = '' } = error;
  const code = 'code' in error && typeof error.code === 'string' ? error.code : null;
  const isPlain = error instanceof DstackError || 'syscall' in error;
  const at = stack
    .split('\n')
    .filter((line) => /^ {4}at /.test(line))
    .map((line) => line.trim());
  return { name, code, ...(isPlain ? { error: messageChain(error) } : {}), at };
}
