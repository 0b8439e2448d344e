// @ts-check
// Makes a bundle into a folder with all that its program needs, the pinned Node included, to be copied into an image as it is.
// The same sources give the same bytes, whoever builds them, where and when.
// The npm package has the files of this folder, so they import neither the bundler nor TypeScript.
import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  copyFileSync,
  lutimesSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, relative } from 'node:path';
import { compileLauncher, libatomicPath, root, SMALL_MEMORY_OPTIONS } from '../native-compile.mjs';
import { binariesIn, writeSbom } from '../sbom.mjs';
import { pinnedPackage } from './pinned-package.mjs';
import { run } from './tools.mjs';

/**
 * @typedef {import('../sbom.mjs').LockedPackage} LockedPackage
 *
 * @typedef {object} Recipe the file recipe.json of a bundle; scripts/builds.mjs explains its other fields
 * @property {string} name in the bill of materials
 * @property {string} program
 * @property {boolean} precompiled
 * @property {boolean} smallMemory
 * @property {string[]} chunks the bundle's files of code
 * @property {[from: string, to: string][]} files
 * @property {string[]} copied names of the packages that go beside the bundle as they are
 * @property {LockedPackage[]} packages all that the build has
 * @property {LockedPackage[]} nodes the pinned Node for each architecture
 */

const require = createRequire(import.meta.url);

const LIBATOMIC_NOTICE = `libatomic.so.1

This library is part of GCC, whose source is at https://gcc.gnu.org. Its licence is GPL-3.0-or-later WITH GCC-exception-3.1.
`;

/** Of every file, in seconds: archives hold it. The first day that every format can. */
const MODIFIED = Date.UTC(1980, 0, 2) / 1000;

/**
 * Writes `bin/<program>`, and `lib/dstack` with all else. That has the places of the npm package, so that the program finds
 * there what it looks for.
 * @param {string} folder is replaced
 * @param {{ bundle: string, addon: string, revision: string | null }} parts the folder that `writeBundle` wrote, the
 *   compiled addon, and the commit of both
 * @returns the folder's contents, as `writeSbom` takes them
 */
export async function assembleFolder(folder, { bundle, addon, revision }) {
  /** @type {Recipe} */
  const recipe = JSON.parse(readFileSync(join(bundle, 'recipe.json'), 'utf8'));
  const { program, packages, precompiled, smallMemory } = recipe;
  const node = named(recipe.nodes, `node-linux-${process.arch}`);
  const nodeFolder = pinnedPackage(node);
  const home = join(folder, 'lib/dstack');
  rmSync(folder, { recursive: true, force: true });
  for (const path of ['bin', 'lib/dstack/dist/src/app']) mkdirSync(join(folder, path), { recursive: true });

  for (const chunk of recipe.chunks) copy(join(bundle, chunk), join(home, 'dist/src/bin', chunk));
  const licenses = readFileSync(join(bundle, 'third-party-licenses.txt'), 'utf8');
  writeFileSync(
    join(home, 'third-party-licenses.txt'),
    [licenses, `Node.js\n\n${readFileSync(join(nodeFolder, 'LICENSE'), 'utf8')}`, LIBATOMIC_NOTICE].join('\n\n'),
  );
  const type = precompiled ? 'commonjs' : 'module';
  const { name, version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  writeFileSync(join(home, 'package.json'), `${JSON.stringify({ name, version, type })}\n`);
  if (revision !== null) writeFileSync(join(home, 'dist/src/app/revision'), revision);
  for (const [from, to] of recipe.files) copy(join(root, from), join(home, to));

  copy(addon, join(home, 'prebuilds', `linux-${process.arch}`, 'dstack_native.node'));
  copySecp256k1(packages, join(home, 'node_modules'));
  for (const library of recipe.copied)
    copy(pinnedPackage(named(packages, library)), join(home, 'node_modules', library));
  copyNode(join(nodeFolder, 'bin/node'), home);
  await compileLauncher(join(folder, 'bin', program), { smallMemory });
  if (precompiled) precompile(home, recipe);
  const contents = { name: recipe.name, node, packages, binaries: binariesIn(folder) };
  writeSbom(join(home, 'sbom.cdx.json'), contents);
  makeEqual(folder);
  return contents;
}

/**
 * @param {readonly LockedPackage[]} packages
 * @param {string} name
 */
function named(packages, name) {
  const found = packages.find((one) => one.name === name);
  if (found === undefined) throw new Error(`no version of ${name} is pinned`);
  return found;
}

/**
 * Copies a file or a folder without its modes, since an installed package may be read-only.
 * @param {string} from
 * @param {string} to
 */
function copy(from, to) {
  mkdirSync(dirname(to), { recursive: true });
  if (statSync(from).isFile()) writeFileSync(to, readFileSync(from));
  else for (const name of readdirSync(from)) copy(join(from, name), join(to, name));
}

/**
 * Compiles with the folder's own Node, under the options that the launcher gives it.
 * @param {string} home
 * @param {Recipe} recipe
 */
function precompile(home, { program, smallMemory }) {
  const cwd = join(home, 'dist/src/bin');
  // Without --predictable, the bytes depend on a random seed.
  const options = ['--predictable', ...(smallMemory ? SMALL_MEMORY_OPTIONS : [])];
  execFileSync(join(home, 'node'), [...options, join(root, 'scripts/precompiled/compile.cjs')], { cwd, env: {} });
  copy(join(root, 'scripts/precompiled/start.cjs'), join(cwd, `${program}.js`));
}

/**
 * The package's binding for this machine, with the few files that load it.
 * @param {readonly LockedPackage[]} packages
 * @param {string} target
 */
function copySecp256k1(packages, target) {
  // package.json pins this one. Only the installed copy has a binding that npm had to compile.
  const library = dirname(require.resolve('secp256k1/package.json'));
  const loader = pinnedPackage(named(packages, 'node-gyp-build'));
  const binding = relative(library, require(loader).path(library));
  for (const file of ['package.json', 'LICENSE', 'bindings.js', 'lib/index.js', 'lib/uint8array.js', binding])
    copy(join(library, file), join(target, 'secp256k1', file));
  for (const file of ['package.json', 'LICENSE', 'index.js', 'node-gyp-build.js'])
    copy(join(loader, file), join(target, 'node-gyp-build', file));
}

/**
 * Node needs libatomic, which slim and distroless images lack. So that library goes beside Node, which is told to look there.
 * @param {string} node
 * @param {string} home
 */
function copyNode(node, home) {
  strip(libatomicPath(), join(home, 'libatomic.so.1'));
  strip(node, join(home, 'node'));
  run('patchelf', ['--set-rpath', '$ORIGIN', join(home, 'node')]);
}

/**
 * Copies a program without the symbols that only debuggers read.
 * @param {string} program
 * @param {string} target
 */
function strip(program, target) {
  // In place: with -o, new kernels cache the file in huge pages, which add 30 MiB to the resident memory of its processes.
  copyFileSync(program, target);
  chmodSync(target, 0o755);
  run('strip', [target]);
}

/**
 * Gives all files the modes and times that do not depend on who builds, or when.
 * @param {string} folder
 */
function makeEqual(folder) {
  const inside = readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((path) => join(folder, path));
  for (const path of [...inside, folder]) {
    const isProgram = dirname(path) === join(folder, 'bin') || path === join(folder, 'lib/dstack/node');
    chmodSync(path, isProgram || statSync(path).isDirectory() ? 0o755 : 0o644);
    lutimesSync(path, MODIFIED, MODIFIED);
  }
}
