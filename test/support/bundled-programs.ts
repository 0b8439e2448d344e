// Stands in for src/lib/files/program-path.ts (vitest.config.ts). Tests start programs and workers thousands of times, and
// a bundle loads faster than its sources. `npm test -- first-start` and `npm start -- --once` run the sources.
import { basename, join } from 'node:path';

export const programPath = (_moduleUrl: string, path: string): string =>
  join(import.meta.dirname, '../../dist/commands', basename(path));
