// @ts-check
// Compiles what has changed since the last time.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../native-compile.mjs';
import { writeRevision } from '../write-revision.mjs';
import { compiledFiles, fingerprint, removeOrphans } from './outputs.mjs';
import { exclusively, step } from './step.mjs';

const SETTINGS = ['tsconfig.json', 'tsconfig.build.json', 'package.json', 'package-lock.json'];
const CLIENT_SOURCES = [
  ...['src', 'build.mjs', 'package.json', 'tsconfig.json'].map((name) => `sdk/typescript/${name}`),
  ...SETTINGS,
];
const SOURCES = ['src', 'gen', 'web', ...CLIENT_SOURCES];
/** Each has its compiled files at the same path below dist/. */
const COMPILED_FOLDERS = ['src', 'gen', 'sdk/typescript/src', 'bench', 'fuzz'];
const CLIENT_OUTPUTS = ['sdk/typescript/dist/esm', 'sdk/typescript/dist/cjs'];

/** Each is written after a whole compilation, with the time of its start: a file that was changed meanwhile is newer. */
const [PAGE_AND_CLIENT, CHECKED, WHOLE_SDK] = ['dist/page-and-client', 'dist/compiled', 'dist/sdk-compiled'];

/** What one compilation leaves for the next. No package or image takes anything from this folder. */
const RECORDS = join(root, 'build/incremental');
const BUILD_INFO = join(RECORDS, 'dist.tsbuildinfo');

const TSC = 'node_modules/typescript/bin/tsc';

/** `npm start` runs the sources. It builds only what others load: the verifier page and the SDK's client. */
export const buildPageAndClient = () =>
  compileIfChanged(
    () => {
      // `dstack build-agent` must not take a bundle of older sources.
      rmSync(join(root, 'dist/agent-container'), { recursive: true, force: true });
      return runWithPageAndClient('building the verifier page and the SDK', []);
    },
    SOURCES,
    [PAGE_AND_CLIENT],
    [PAGE_AND_CLIENT, CHECKED],
  );

/** Also compiles the sources with checked types, and makes the bundles. It needs tools/test. */
export const compileAll = () =>
  compileIfChanged(checkAndBundle, [...SOURCES, 'bench', 'fuzz', 'scripts'], [PAGE_AND_CLIENT, CHECKED]);

/** Makes the next `compileAll` compare the compiled files with its record, and make the bundles again. */
export const distrustCompiled = () => rmSync(join(root, CHECKED), { force: true });

/** Compiles the JavaScript SDK with its verifier. */
export const compileSdk = () => compileIfChanged(buildWholeSdk, [...SOURCES, 'scripts'], [WHOLE_SDK]);

async function checkAndBundle() {
  const dist = recordOf(
    'dist',
    SETTINGS,
    COMPILED_FOLDERS.map((folder) => `dist/${folder}`),
  );
  // The compiler believes its build information, whatever has become of the files that it wrote.
  if (!dist.isUnchanged) rmSync(BUILD_INFO, { force: true });
  // A type error leaves dist/ as it is, so the compilation after its repair is a short one too.
  const tsc = [TSC, '-p', 'tsconfig.build.json', '--incremental', '--tsBuildInfoFile', BUILD_INFO, '--noEmitOnError'];
  // In a short compilation, threads and the garbage collector would take a third of the CPU.
  if (dist.isUnchanged) tsc.push('--singleThreaded');
  const env = dist.isUnchanged ? { GOGC: 'off', GOMEMLIMIT: '1GiB' } : {};
  await runWithPageAndClient('compiling', [tsc, ['scripts/bundle-commands.mjs'], ['scripts/bundle-agent.mjs']], env);
  // These read the compiler's files, and the second also what the first writes.
  for (const script of ['scripts/inline-jsonc-parser.mjs', 'scripts/package-files.mjs'])
    execFileSync(process.execPath, [script], { cwd: root, stdio: ['ignore', 2, 2] });
  dist.save();
}

async function buildWholeSdk() {
  const client = recordOf('client', CLIENT_SOURCES, CLIENT_OUTPUTS);
  await run('compiling', [['sdk/typescript/build.mjs']]);
  client.save();
}

/** @type {typeof run} */
async function runWithPageAndClient(title, scripts, env) {
  const client = recordOf('client', CLIENT_SOURCES, CLIENT_OUTPUTS);
  const clientScripts = client.isUnchanged ? [] : [['sdk/typescript/build.mjs', '--client']];
  await run(title, [...scripts, ['scripts/build-page.mjs'], ...clientScripts], env);
  client.save();
}

/**
 * @param {string} title
 * @param {readonly (readonly string[])[]} scripts arguments of Node
 * @param {Readonly<Record<string, string>>} [env]
 */
function run(title, scripts, env) {
  return step(
    title,
    scripts.map((args) => [process.execPath, ...args]),
    env,
  );
}

/**
 * Tells whether the inputs and outputs of a compilation are as its last success left them. Call `save` after a success.
 * @param {string} name
 * @param {readonly string[]} inputs files and folders
 * @param {readonly string[]} outputs folders
 */
function recordOf(name, inputs, outputs) {
  const file = join(RECORDS, `${name}.txt`);
  const inputsAtStart = fingerprint(withContents(inputs).map((path) => join(root, path)));
  const state = () => `${inputsAtStart} ${fingerprint(outputs.flatMap((folder) => compiledFiles(join(root, folder))))}`;
  return {
    isUnchanged: existsSync(file) && readFileSync(file, 'utf8') === state(),
    save: () => writeFileSync(file, state()),
  };
}

/**
 * @param {() => Promise<void>} compile
 * @param {readonly string[]} sources
 * @param {readonly string[]} stamps
 * @param {readonly string[]} outdated the stamps of what `compile` overwrites
 */
async function compileIfChanged(compile, sources, stamps, outdated = stamps) {
  const isCurrent = () => Math.min(...stamps.map(modified)) >= Math.max(...withContents(sources).map(modified));
  if (!isCurrent())
    await exclusively(async () => {
      const started = new Date();
      if (isCurrent()) return;
      for (const folder of [join(root, 'dist'), RECORDS]) mkdirSync(folder, { recursive: true });
      // An interrupted compiler leaves files that are cut short.
      for (const stamp of outdated) rmSync(join(root, stamp), { force: true });
      for (const folder of COMPILED_FOLDERS) removeOrphans(join(root, 'dist', folder), join(root, folder));
      for (const folder of CLIENT_OUTPUTS) removeOrphans(join(root, folder), join(root, 'sdk/typescript/src'));
      await compile();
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
 * These paths, and everything below them. Folders count, since files may have been removed.
 * @param {readonly string[]} paths
 */
function withContents(paths) {
  const folders = paths.filter((path) => statSync(join(root, path)).isDirectory());
  const below = folders.flatMap((path) =>
    readdirSync(join(root, path), { recursive: true, encoding: 'utf8' }).map((name) => join(path, name)),
  );
  return [...paths, ...below];
}
