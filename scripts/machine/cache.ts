// What the test machines are made of. Each part is built once, in a folder named after its recipe.
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';

const RECIPES = 'test/support/machine';
const ENCLAVE_RECIPES = 'test/support/enclave';
/** What the stand-in for Python's image can install without a network. */
const REQUIREMENTS = `${RECIPES}/requirements.txt`;

export function fail(problem: string): never {
  console.error(problem);
  process.exit(1);
}

/** `.ci/run` takes this exit status for the only excuse of a suite that did not run. */
export function kernelLacks(feature: string): never {
  console.error(`NOT RUN: the kernel lacks ${feature}`);
  process.exit(77);
}

export function run(program: string, ...args: string[]): void {
  const { status, error } = spawnSync(program, args, { stdio: ['ignore', 2, 2] });
  if (status !== 0) fail(`${program} ${args.at(-1)} failed: ${error?.message ?? `status ${status}`}`);
}

/** Runs `<recipe> <folder> <args>`, unless a run with the same inputs has ended well. Checkouts may share the cache. */
function cached(name: string, inputs: readonly string[], args: readonly string[], recipes = RECIPES): string {
  const recipe = `${recipes}/make-${name}.sh`;
  const hash = createHash('sha256').update(JSON.stringify([readFileSync(recipe, 'utf8'), ...inputs]));
  const cache = resolve(process.env['DSTACK_MACHINE_CACHE'] ?? 'build/machine-cache');
  const folder = join(cache, `${name}-${hash.digest('hex').slice(0, 12)}`);
  if (existsSync(join(folder, 'done'))) return folder;
  mkdirSync(cache, { recursive: true });
  console.error(`Building ${folder}; its log is ${folder}.log`);
  // The namespaces take the recipe's mounts and processes with them, however it ends.
  const build = `[ -e "$1/done" ] && exit
    rm -rf --one-file-system "$1" && mkdir "$1"
    setpriv --pdeathsig KILL unshare -mpf --kill-child bash "$0" "$@" >"$1.log" 2>&1 || { tail -20 "$1.log"; exit 1; }
    touch "$1/done"`;
  run('flock', `${folder}.lock`, 'sh', '-c', build, recipe, folder, ...args);
  return folder;
}

/** @returns the root file system, and the storage of a registry that has the base images */
export function machineParts(): { readonly root: string; readonly images: string } {
  const debian = cached('root', [], []);
  const inputs = [debian.slice(-12), process.version, readFileSync(REQUIREMENTS, 'utf8')];
  const images = cached('images', inputs, [debian, process.execPath, REQUIREMENTS]);
  return { root: join(debian, 'root'), images: join(images, 'registry') };
}

/** @returns a folder with the unpacked packages that upstream's `dstack-cloud` needs */
export function diskTools(): string {
  const debian = cached('root', [], []);
  return join(cached('disk-tools', [debian.slice(-12)], [debian]), 'files');
}

/** @returns the folders that the recipes of the emulated enclave have filled */
export function enclaveParts(): Readonly<Record<'boot' | 'crates' | 'qemu', string>> {
  const debian = cached('root', [], []);
  const inputs = [debian.slice(-12), readFileSync(`${ENCLAVE_RECIPES}/build-root.sh`, 'utf8')];
  const part = (name: string): string => cached(name, inputs, [debian], ENCLAVE_RECIPES);
  return { boot: part('boot'), crates: part('crates'), qemu: part('qemu') };
}
