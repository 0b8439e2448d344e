// @ts-check
// `npm test [-- <suite> [<its arguments>]]`: installs packages, builds, and runs that suite, or else the quick one.
// Any other argument is a text in the paths of the quick and slow tests to run.
import { spawnSync } from 'node:child_process';
// oxlint-disable-next-line import/no-unassigned-import -- it ends an older Node before the imports below
import '../bin/required-node.mjs';

const { build, root } = await import('./setup.mjs');
const { compileSdk } = await import('./setup/compile.mjs');
const { SUITES, vitest } = await import('./suites.ts');

/** @param {readonly string[]} command */
function runOrExit([program = '', ...args]) {
  const { status } = spawnSync(program === 'node' ? process.execPath : program, args, { cwd: root, stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}

await build();
const [name = 'quick', ...rest] = process.argv.slice(2);
const suite = Object.hasOwn(SUITES, name) ? SUITES[name] : undefined;
if (suite?.needsSdk) await compileSdk();
if (suite?.before) runOrExit(suite.before(rest));
runOrExit([...(suite?.command ?? vitest(name)), ...rest]);
