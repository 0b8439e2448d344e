// What the scripts of a checkout share.
import { spawnSync } from 'node:child_process';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { compileAll } from './setup/compile.mjs';
import { installPackages, TEST_TOOLS } from './setup/packages.mjs';

export const root = dirname(dirname(fileURLToPath(import.meta.url)));

/**
 * Runs a command in the package root. Its output goes to stderr, so that stdout holds only the program's own output.
 */
export function run(command, args, env = {}) {
  const { status, error } = spawnSync(command, args, {
    cwd: root,
    stdio: ['ignore', 2, 2],
    env: { ...process.env, ...env },
  });
  if (error) throw error;
  if (status !== 0) {
    console.error(`${command} ${args.join(' ')} failed with status ${status}`);
    process.exit(status ?? 1);
  }
}

/** Installs the tools of the suites and compiles everything, unless that is done. The native addon needs a C++ compiler. */
export async function build() {
  await installPackages(TEST_TOOLS);
  run(process.execPath, ['scripts/build-native.mjs']);
  await compileAll();
}
