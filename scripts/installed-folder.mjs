// A folder with a program of src/bin and all it needs, the pinned Node included, to be copied into an image as it is.
// The same sources give the same bytes, whoever builds them, where and when.
import { execFileSync, spawnSync } from 'node:child_process';
import {
  chmodSync,
  copyFileSync,
  cpSync,
  lutimesSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { BUILDS, bundleBuild } from './builds.mjs';
import { compileAddon, compileLauncher, libatomicPath, root, SMALL_MEMORY_OPTIONS } from './native-compile.mjs';
import { requiredLibraries } from './required-libraries.ts';
import { binariesIn, writeSbom } from './sbom.mjs';
import { writeRevision } from './write-revision.mjs';

const require = createRequire(import.meta.url);
const packageOf = (name) => dirname(require.resolve(`${name}/package.json`));

const LIBATOMIC_NOTICE = `libatomic.so.1

This library is part of GCC, whose source is at https://gcc.gnu.org. Its licence is GPL-3.0-or-later WITH GCC-exception-3.1.
`;

/** Of every file, in seconds: archives hold it. The first day that every format can. */
const MODIFIED = Date.UTC(1980, 0, 2) / 1000;

/**
 * Writes `bin/<program>`, and `lib/dstack` with all else. That has the places of the npm package, so that the program finds
 * there what it looks for.
 * @param folder is replaced
 * @param buildName a key of BUILDS
 * @returns the folder's contents, as `writeSbom` takes them
 */
export async function writeInstalledFolder(folder, buildName) {
  const build = BUILDS[buildName];
  const { program, packages, files, precompiled = false, smallMemory = false } = build;
  const home = join(folder, 'lib/dstack');
  rmSync(folder, { recursive: true, force: true });
  for (const path of ['bin', 'lib/dstack/dist/src/app']) mkdirSync(join(folder, path), { recursive: true });

  const { licenses, ...bundled } = await bundleBuild(build, join(home, 'dist/src/bin'));
  const node = packageOf(`node-linux-${process.arch}`);
  writeFileSync(
    join(home, 'third-party-licenses.txt'),
    [licenses, `Node.js\n\n${readFileSync(join(node, 'LICENSE'), 'utf8')}`, LIBATOMIC_NOTICE].join('\n\n'),
  );
  const type = precompiled ? 'commonjs' : 'module';
  const { name, version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  writeFileSync(join(home, 'package.json'), `${JSON.stringify({ name, version, type })}\n`);
  writeRevision(home);
  for (const file of ['LICENSE', ...files]) {
    const [from, to] = Array.isArray(file) ? file : [file, file];
    cpSync(join(root, from), join(home, to), { recursive: true });
  }

  const prebuilds = join(home, 'prebuilds', `linux-${process.arch}`);
  mkdirSync(prebuilds, { recursive: true });
  copyFileSync(await compileAddon(process.arch), join(prebuilds, 'dstack_native.node'));
  copySecp256k1(join(home, 'node_modules'));
  for (const path of packages.map((library) => join('node_modules', library)))
    cpSync(join(root, path), join(home, path), { recursive: true });
  copyNode(join(node, 'bin/node'), home);
  await compileLauncher(join(folder, 'bin', program), { smallMemory });
  if (precompiled) precompile(home, program, { smallMemory });
  const contents = { name: `dstack-${buildName}`, node: true, binaries: binariesIn(folder), ...bundled };
  writeSbom(join(home, 'sbom.cdx.json'), contents);
  makeEqual(folder);
  console.error(`${folder} ${requiredLibraries(folder)}`);
  return contents;
}

/** Compiles with the folder's own Node, under the options that the launcher gives it. */
function precompile(home, program, { smallMemory }) {
  const cwd = join(home, 'dist/src/bin');
  // Without --predictable, the bytes depend on a random seed.
  const options = ['--predictable', ...(smallMemory ? SMALL_MEMORY_OPTIONS : [])];
  execFileSync(join(home, 'node'), [...options, join(root, 'scripts/precompiled/compile.cjs')], { cwd, env: {} });
  copyFileSync(join(root, 'scripts/precompiled/start.cjs'), join(cwd, `${program}.js`));
}

/** The package's binding for this machine, with the few files that load it. */
function copySecp256k1(packages) {
  const from = packageOf('secp256k1');
  const binding = require('node-gyp-build').path(from);
  const copies = {
    secp256k1: [
      'package.json',
      'LICENSE',
      'bindings.js',
      'lib/index.js',
      'lib/uint8array.js',
      binding.slice(from.length + 1),
    ],
    'node-gyp-build': ['package.json', 'LICENSE', 'index.js', 'node-gyp-build.js'],
  };
  for (const [name, files] of Object.entries(copies))
    for (const file of files) cpSync(join(packageOf(name), file), join(packages, name, file));
}

/** Node needs libatomic, which slim and distroless images lack. So that library goes beside Node, which is told to look there. */
function copyNode(node, home) {
  strip(libatomicPath(), join(home, 'libatomic.so.1'));
  strip(node, join(home, 'node'));
  const { status, error } = spawnSync('patchelf', ['--set-rpath', '$ORIGIN', join(home, 'node')], {
    stdio: ['ignore', 2, 2],
  });
  if (error || status !== 0) throw new Error('patchelf (Debian: patchelf) failed on Node', { cause: error });
}

/** Copies a program without the symbols that only debuggers read. */
function strip(program, target) {
  // In place: with -o, new kernels cache the file in huge pages, which add 30 MiB to the resident memory of its processes.
  copyFileSync(program, target);
  const { status, error } = spawnSync('strip', [target], { stdio: ['ignore', 2, 2] });
  if (error || status !== 0) throw new Error(`strip (Debian: binutils) failed on ${program}`, { cause: error });
}

/** Gives all files the modes and times that do not depend on who builds, or when. */
function makeEqual(folder) {
  const entries = readdirSync(folder, { recursive: true, withFileTypes: true });
  const isProgram = (path) => dirname(path) === join(folder, 'bin') || path === join(folder, 'lib/dstack/node');
  const paths = entries.map((entry) => [join(entry.parentPath, entry.name), entry.isDirectory()]);
  for (const [path, isFolder] of [...paths, [folder, true]]) {
    chmodSync(path, isFolder || isProgram(path) ? 0o755 : 0o644);
    lutimesSync(path, MODIFIED, MODIFIED);
  }
}
