// @ts-check
// Compiles what has changed since the last time.
import { mkdirSync, readdirSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../native-compile.mjs';
import { writeRevision } from '../write-revision.mjs';
import { exclusively, step } from './step.mjs';

const SOURCES = [
  'src',
  'gen',
  'sdk/typescript/src',
  'web',
  'tsconfig.json',
  'tsconfig.start.json',
  'package-lock.json',
];
/** Each is written after a whole compilation, with the time of its start: a file that was changed meanwhile is newer. */
const [RUNNABLE, CHECKED, WHOLE_SDK] = ['dist/runnable', 'dist/compiled', 'dist/sdk-compiled'];

/** @param {string} project */
const compilers = (project) => [
  ['node_modules/typescript/bin/tsc', '-p', project],
  ['scripts/build-page.mjs'],
  ['sdk/typescript/build.mjs', '--client'],
];

/** Compiles what `npm start` runs: the services, the verifier page and the SDK's client. No types are checked. */
export const compileServices = () =>
  compileIfChanged(compilers('tsconfig.start.json'), SOURCES, [RUNNABLE], [RUNNABLE, CHECKED]);

/** The same with checked types, declarations, bundles, benchmarks and fuzzers. It needs tools/test. */
export const compileAll = () =>
  compileIfChanged(
    [...compilers('tsconfig.json'), ['scripts/bundle-commands.mjs']],
    [...SOURCES, 'bench', 'fuzz', 'scripts', 'package.json'],
    [RUNNABLE, CHECKED],
  );

/** Compiles the JavaScript SDK with its verifier. */
export const compileSdk = () => compileIfChanged([['sdk/typescript/build.mjs']], [...SOURCES, 'scripts'], [WHOLE_SDK]);

/**
 * @param {readonly (readonly string[])[]} scripts arguments of Node
 * @param {readonly string[]} sources
 * @param {readonly string[]} stamps
 * @param {readonly string[]} outdated the stamps of what the scripts overwrite
 */
async function compileIfChanged(scripts, sources, stamps, outdated = stamps) {
  const isCurrent = () => Math.min(...stamps.map(modified)) >= newest(sources);
  if (!isCurrent())
    await exclusively(async () => {
      const started = new Date();
      if (isCurrent()) return;
      mkdirSync(join(root, 'dist'), { recursive: true });
      // An interrupted compiler leaves files that are cut short.
      for (const stamp of outdated) rmSync(join(root, stamp), { force: true });
      await step(
        'compiling',
        scripts.map((args) => [process.execPath, ...args]),
      );
      for (const stamp of stamps) {
        writeFileSync(join(root, stamp), '');
        utimesSync(join(root, stamp), started, started);
      }
    });
  writeRevision();
}

/** @param {string} path */
const modified = (path) => statSync(join(root, path), { throwIfNoEntry: false })?.mtimeMs ?? -Infinity;

/**
 * When any of these, or anything below them, was last changed. Folders count, since files may have been removed.
 * @param {readonly string[]} paths
 */
function newest(paths) {
  const folders = paths.filter((path) => statSync(join(root, path)).isDirectory());
  const below = folders.flatMap((path) =>
    readdirSync(join(root, path), { recursive: true, encoding: 'utf8' }).map((name) => join(path, name)),
  );
  return Math.max(...[...paths, ...below].map(modified));
}
