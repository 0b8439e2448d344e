// Runs before each file of tests. Other helpers are loaded once for many files, so they register no hooks when loaded.
import { afterAll, afterEach, vi } from 'vitest';
import { cleanups } from './cleanups.ts';
import { remark } from './remark.ts';

// Many tests provoke a warning. Node would print each at once, apart from its test.
process.removeAllListeners('warning').on('warning', (warning) => remark(String(warning)));

afterEach(async () => {
  for (const clean of cleanups.splice(0).toReversed()) await clean();
});

// Vitest undoes these only before a test, which is too late for the top level and the `beforeAll` of the worker's next file.
afterAll(() => {
  vi.unstubAllEnvs().restoreAllMocks().useRealTimers();
});
