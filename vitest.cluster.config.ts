import { defineConfig } from 'vitest/config';
import base from './vitest.config.js';

// Started by scripts/test-cluster.ts.
export default defineConfig({
  test: {
    ...base.test,
    include: ['test/deploy/kms/*.test.ts'],
    exclude: [],
    // That script has made the environment.
    globalSetup: [],
    reporters: ['default'],
    testTimeout: 240_000,
  },
});
