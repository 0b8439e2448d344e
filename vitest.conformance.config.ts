import { existsSync } from 'node:fs';
import { defineConfig } from 'vitest/config';
import { capturePath, CAPTURES } from './test/support/conformance.js';
import base from './vitest.config.js';

if (!existsSync(capturePath('tdx'))) {
  console.error(`No conformance vectors in ${CAPTURES}. Set DSTACK_VECTORS to the folder that has them.`);
  process.exit(1);
}

export default defineConfig({
  test: { ...base.test, include: ['test/conformance/**/*.test.ts'], exclude: [], reporters: ['default'] },
});
