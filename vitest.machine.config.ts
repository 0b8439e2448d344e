import { defineConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import base from './vitest.config.js';

/** By name, and the main job last. */
class ByName extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const key = ({ moduleId }: TestSpecification): string => moduleId.replace('main-job', 'zz');
    return files.toSorted((one, other) => key(one).localeCompare(key(other)));
  }
}

// Started by scripts/test-machine.ts.
export default defineConfig({
  test: {
    ...base.test,
    include: ['test/machine/*.test.ts'],
    exclude: [],
    // That script has made the environment.
    globalSetup: [],
    reporters: ['verbose'],
    // The machines of all files share one network, and the names and addresses in it.
    maxWorkers: 1,
    sequence: { sequencer: ByName },
    // Each test goes on where the one before it ended.
    bail: 1,
    testTimeout: 600_000,
    hookTimeout: 600_000,
  },
});
