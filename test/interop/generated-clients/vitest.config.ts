// `npm run test:interop -- generated`
import { defineConfig } from 'vitest/config';

export default defineConfig({
  test: { include: ['test/interop/{generated-clients,cluster}/*.test.ts'], testTimeout: 600_000, hookTimeout: 120_000 },
});
