import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** A compiled worker: beside the module that starts it in a build, else in the package's `dist`, for sources run directly. */
export function workerPath(moduleUrl: string, name: string): string {
  const here = dirname(fileURLToPath(moduleUrl));
  return existsSync(join(here, name)) ? join(here, name) : join(here, '../../../dist/commands', name);
}
