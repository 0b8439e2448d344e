import { join } from 'node:path';
import { defineConfig } from 'vitest/config';

export default defineConfig({
  root: join(import.meta.dirname, '../../..'),
  test: {
    include: ['test/interop/spiffe/{scenario,libraries}.ts'],
    testTimeout: 40_000,
    hookTimeout: 60_000,
    reporters: [
      'default',
      {
        onTestCaseResult: (test) => console.log(`${test.result().state === 'passed' ? 'ok' : 'not ok'} - ${test.name}`),
      },
    ],
  },
});
