import { defineConfig } from 'vitest/config';
import base from './vitest.config.js';

// Started by scripts/test-machine.ts.
export default defineConfig({
  test: {
    ...base.test,
    include: ['test/machine/*.test.ts'],
    exclude: [],
    reporters: ['verbose'],
    // The machines of all files share one network, and the names and addresses in it.
    maxWorkers: 1,
    testTimeout: 600_000,
    hookTimeout: 600_000,
  },
});
