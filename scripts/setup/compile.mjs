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
const [RUNNABLE, CHECKED] = ['dist/runnable', 'dist/compiled'];

/** Compiles what `npm start` runs: the services, the verifier page and the SDK's client. No types are checked. */
export const compileServices = () => compileIfChanged('tsconfig.start.json', SOURCES, [RUNNABLE]);

/** The same with checked types and declarations, and with the benchmarks and fuzzers, which need tools/test. */
export const compileAll = () => compileIfChanged('tsconfig.json', [...SOURCES, 'bench', 'fuzz'], [RUNNABLE, CHECKED]);

/**
 * @param {string} project
 * @param {readonly string[]} sources
 * @param {readonly string[]} stamps
 */
async function compileIfChanged(project, sources, stamps) {
  const isCurrent = () => Math.min(...stamps.map(modified)) >= newest(sources);
  if (!isCurrent())
    await exclusively(async () => {
      const started = new Date();
      if (isCurrent()) return;
      mkdirSync(join(root, 'dist'), { recursive: true });
      // An interrupted compiler leaves files that are cut short.
      for (const stamp of [RUNNABLE, CHECKED]) rmSync(join(root, stamp), { force: true });
      await step('compiling', [
        [process.execPath, 'node_modules/typescript/bin/tsc', '-p', project],
        [process.execPath, 'scripts/build-page.mjs'],
        [process.execPath, 'sdk/typescript/build.mjs', '--client'],
      ]);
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
