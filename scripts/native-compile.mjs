// Compiler flags of the native addon, and one build per target (docs/design/dependencies.md).
// Headers come from the packages node-api-headers and node-addon-api, so neither Node's own headers nor a network are
// needed.
import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, isAbsolute, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = dirname(dirname(fileURLToPath(import.meta.url)));
const sources = join(root, 'native', 'src');
const ADDON = 'dstack_native.node';
const RECORD = 'made-of';

const FLAGS = [
  '-std=c++23',
  '-O2',
  '-fPIC',
  '-fvisibility=hidden',
  '-fno-exceptions',
  '-pthread',
  '-Wall',
  '-Wextra',
  '-Werror',
  '-fstack-protector-strong',
  // Some distributions predefine another level, and a redefinition is an error.
  '-U_FORTIFY_SOURCE',
  '-D_FORTIFY_SOURCE=2',
  // Checks the bounds of containers. It also compiles std::string into the binary, which then loads beside an older libstdc++.
  '-D_GLIBCXX_ASSERTIONS',
  '-DNAPI_VERSION=8',
  '-DNODE_ADDON_API_DISABLE_CPP_EXCEPTIONS',
  '-DNAPI_DISABLE_CPP_EXCEPTIONS',
  // A worker thread can end while an operation runs, and no longer takes exceptions; without this flag the process
  // aborts.
  '-DNODE_API_SWALLOW_UNTHROWABLE_EXCEPTIONS',
  // Makes the binary independent of the folder it is built in.
  '-g0',
  `-ffile-prefix-map=${root}=.`,
];
const LINK_FLAGS = ['-shared', '-pthread', '-Wl,-z,relro,-z,now', '-Wl,--build-id=none', '-Wl,-s'];
/** Node unloads an addon when a worker thread ends, but the thread of a name lookup may still run its code. */
const ADDON_LINK_FLAGS = [...LINK_FLAGS, '-Wl,-z,nodelete'];

const TRIPLES = { x64: 'x86_64-linux-gnu', arm64: 'aarch64-linux-gnu' };

/** @returns {never} */
export function fail(message) {
  console.error(`build-native: ${message}`);
  process.exit(1);
}

/** A short digest of texts and the contents of files. */
function digest(texts, files = []) {
  const hash = createHash('sha256').update(JSON.stringify(texts));
  for (const file of files) hash.update(readFileSync(file));
  return hash.digest('hex').slice(0, 16);
}

const runs = (compiler) => spawnSync(compiler, ['--version'], { stdio: 'ignore' }).status === 0;

/** Compilers to try for `arch`. For this machine: $CXX, or the usual ones. For another one: the cross compiler. */
function compilersFor(arch) {
  if (arch !== process.arch) return [`${TRIPLES[arch]}-g++`];
  return process.env.CXX ? [process.env.CXX] : ['c++', 'g++', 'clang++'];
}

export const canCompile = (arch) => process.platform === 'linux' && compilersFor(arch).some(runs);

function findCompiler(arch) {
  const candidates = compilersFor(arch);
  return (
    candidates.find(runs) ??
    fail(
      arch === process.arch
        ? `no C++ compiler found (tried ${candidates.join(', ')}). Install one, for example \`apt-get install g++\`, or name it in CXX.`
        : `no ${candidates[0]} for linux-${arch}. Install it, for example \`apt-get install g++-${TRIPLES[arch].replaceAll('_', '-')}\`.`,
    )
  );
}

/** The compiler's own copy of the library that Node needs for atomic operations. */
export function libatomicPath() {
  const { stdout } = spawnSync(findCompiler(process.arch), ['-print-file-name=libatomic.so.1'], { encoding: 'utf8' });
  return isAbsolute(stdout) ? stdout.trim() : fail('the C++ compiler has no libatomic.so.1 (Debian: libatomic1)');
}

/** package.json of the packages that hold the headers of Node-API. */
const headerPackages = () =>
  ['node-api-headers', 'node-addon-api'].map((name) => createRequire(import.meta.url).resolve(`${name}/package.json`));

/** Include folders as -isystem, so that -Werror applies only to our own sources and no path gets into the binary. */
function includeFlags() {
  const [headers, wrapper] = headerPackages().map(dirname);
  const folders = [join(headers, 'include'), wrapper];
  return folders.flatMap((folder, i) => ['-isystem', folder, `-ffile-prefix-map=${folder}=include${i}`]);
}

/** Compiles into a temporary file of this process, then renames it, so that concurrent builds do not interfere. */
async function produce(compiler, args, target) {
  const scratch = `${target}.${process.pid}`;
  const status = await new Promise((resolve, reject) => {
    spawn(compiler, [...args, '-o', scratch], { cwd: root, stdio: ['ignore', 2, 2] })
      .on('error', reject)
      .on('close', resolve);
  });
  if (status !== 0) fail(`${compiler} failed with status ${status} on ${target}`);
  renameSync(scratch, target);
}

/** Options of Node in programs with `smallMemory`. */
export const SMALL_MEMORY_OPTIONS = [
  '--max-semi-space-size=1',
  // Those of src/daemon/heap-limits.ts: setting them in the running process would make V8 refuse its precompiled code.
  '--heap-growing-percent=20',
  '--no-allocation-site-pretenuring',
  '--no-parallel-scavenge',
  '--no-maglev-destroy-on-background',
  '--retain-maps-for-n-gc=1000',
];

/**
 * Compiles native/launcher/launcher.cc, the first program of an installed folder, for this machine.
 * @param smallMemory trades some speed under load for memory
 */
export async function compileLauncher(target, { smallMemory = false } = {}) {
  const flags = [
    ...FLAGS.filter((flag) => !/^-(fPIC|D.*NAPI|D.*NODE)/.test(flag)),
    '-fPIE',
    '-pie',
    ...(smallMemory ? [`-DSMALL_MEMORY_OPTIONS="${SMALL_MEMORY_OPTIONS.join('","')}"`] : []),
  ];
  const source = join('native', 'launcher', 'launcher.cc');
  await produce(
    findCompiler(process.arch),
    [...flags, ...LINK_FLAGS.filter((flag) => flag !== '-shared'), source],
    target,
  );
}

/**
 * Compiles native/src/*.cc for Linux on `arch` into build/native/linux-<arch>, unless that was done from the same sources,
 * in this checkout or another. Returns the addon's path.
 * @param {string} arch
 * @param {string} [elsewhere] a folder to compile into instead, which leaves the package as it is
 */
export async function compileAddon(arch, elsewhere) {
  const kept = join(root, 'build', 'native', `linux-${arch}`);
  const files = readdirSync(sources).sort();
  const madeOf = digest(
    [FLAGS.filter((flag) => !flag.includes(root)), ADDON_LINK_FLAGS, files],
    [...files.map((file) => join(sources, file)), ...headerPackages()],
  );
  const isKept = [ADDON, RECORD].every((name) => existsSync(join(kept, name)));
  if (isKept && readFileSync(join(kept, RECORD), 'utf8') === madeOf) return join(kept, ADDON);

  const out = elsewhere ?? kept;
  const addon = join(out, ADDON);
  const record = join(out, RECORD);
  const compiler = findCompiler(arch);
  mkdirSync(out, { recursive: true });
  console.error(`build-native: compiling with ${compiler} …`);
  // All files as one unit: most of the time goes into the headers of Node-API, which are then read once.
  const units = files.filter((file) => file.endsWith('.cc')).flatMap((file) => ['-include', `native/src/${file}`]);
  rmSync(record, { force: true });
  await produce(
    compiler,
    [...FLAGS, ...includeFlags(), ...ADDON_LINK_FLAGS, ...units, '-x', 'c++', '/dev/null'],
    addon,
  );
  writeFileSync(record, madeOf);
  return addon;
}
