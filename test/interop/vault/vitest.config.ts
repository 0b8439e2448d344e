// `npm run test:interop -- vault`
import { defineConfig } from 'vitest/config';

export default defineConfig({
  test: {
    include: ['test/interop/vault/*.test.ts'],
    testTimeout: 300_000,
    hookTimeout: 120_000,
    // The tests mostly wait for tokens to be renewed.
    maxWorkers: 2,
  },
});
