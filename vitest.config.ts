import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { defineConfig } from 'vitest/config';
import { ExercisedReporter } from './test/support/native/exercised-reporter.js';

export default defineConfig({
  test: {
    include: ['test/**/*.test.ts'],
    exclude: ['test/conformance/**', 'test/interop/**', 'test/deploy/kms/**', 'test/machine/**', '**/node_modules/**'],
    globalSetup: ['test/support/neutral-environment.ts'],
    setupFiles: ['test/support/setup.ts'],
    // Tests wait a lot, for processes and sockets, so there is more than one worker for each core.
    maxWorkers: availableParallelism() + 1,
    // A worker loads the sources once for all its files. They have no state of their own.
    isolate: false,
    restoreMocks: true,
    unstubEnvs: true,
    // Tests start the commands hundreds of times.
    env: { NODE_COMPILE_CACHE: join(import.meta.dirname, 'build/compile-cache') },
    testTimeout: 60_000,
    hookTimeout: 90_000,
    passWithNoTests: false,
    reporters: ['default', new ExercisedReporter()],
  },
});
