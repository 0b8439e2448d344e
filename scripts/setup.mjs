// First steps of `npm start` and `npm test`: install packages, then build. Each step is skipped when it is up to date.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { currentNode } from '../bin/current-node.mjs';
import { writeRevision } from './write-revision.mjs';

export const root = dirname(dirname(fileURLToPath(import.meta.url)));

/**
 * Runs a command in the package root. Its output goes to stderr, so that stdout holds only the program's own output.
 * @param output `ignore` shows its errors only
 */
export function run(command, args, env = {}, output = 2) {
  const { status, error } = spawnSync(command, args, {
    cwd: root,
    stdio: ['ignore', output, 2],
    env: { ...process.env, ...env },
  });
  if (error) throw error;
  if (status !== 0) {
    console.error(`${command} ${args.join(' ')} failed with status ${status}`);
    process.exit(status ?? 1);
  }
}

function packagesAreCurrent() {
  const installed = join(root, 'node_modules/.package-lock.json');
  return existsSync(installed) && statSync(installed).mtimeMs >= statSync(join(root, 'package-lock.json')).mtimeMs;
}

/** Path of a development tool's entry script, to run it without a shell or PATH. */
export function tool(name, entry) {
  return join(dirname(createRequire(import.meta.url).resolve(`${name}/package.json`)), entry);
}

/** @param addon also build the native addon, if there is a compiler; the development system needs none */
export function installPackages({ addon = true } = {}) {
  if (!packagesAreCurrent()) {
    console.error('installing packages …');
    // The first two undo what is inherited from `npm pack --dry-run` and NODE_ENV=production.
    const quietly = ['--no-dry-run', '--include=dev', '--no-audit', '--no-fund', '--loglevel=error'];
    // Read by install-native.mjs and prepare.mjs.
    const later = { DSTACK_NODE_ADDON: 'later' };
    run('npm', ['ci', ...quietly], later, 'ignore');
    const node = currentNode();
    // npm skips packages that do not support the running Node; with the right Node it installs them.
    if (node !== null && node !== process.execPath)
      run(
        'npm',
        ['install', '--no-save', ...quietly],
        { ...later, PATH: `${dirname(node)}:${process.env.PATH}` },
        'ignore',
      );
  }
  if (addon) run(process.execPath, ['scripts/install-native.mjs']);
}

/** Compiles everything. The native addon needs a C++ compiler. */
export function build() {
  compile();
  run(process.execPath, ['scripts/build-native.mjs']);
}

/** Compiles TypeScript, unless nothing has changed since the last time. */
export function compile() {
  const stamp = join(root, 'dist/compiled');
  const started = new Date();
  if (
    modified(stamp) <
    newest(['src', 'gen', 'bench', 'fuzz', 'sdk/typescript/src', 'tsconfig.json', 'package-lock.json'])
  ) {
    console.error('compiling …');
    run(process.execPath, [tool('typescript', 'bin/tsc'), '-p', 'tsconfig.json']);
    writeFileSync(stamp, '');
    // A file that was changed meanwhile is newer.
    utimesSync(stamp, started, started);
  }
  writeRevision();
}

const modified = (path) => (existsSync(path) ? statSync(path).mtimeMs : -Infinity);

/** When any of these, or anything below them, was last changed. Folders count, since files may have been removed. */
function newest(paths) {
  const folders = paths.filter((path) => statSync(join(root, path)).isDirectory());
  const below = folders.flatMap((path) =>
    readdirSync(join(root, path), { recursive: true }).map((name) => join(path, name)),
  );
  return Math.max(...[...paths, ...below].map((path) => modified(join(root, path))));
}
