import { execFile, spawnSync } from 'node:child_process';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { installPacked, root } from '../support/packed-package.ts';

// The npm package as installed by a user, with binaries made by the project's own script.

const run = promisify(execFile);
const MINUTES = 60_000;
const MACHINES: Readonly<Record<string, string>> = { x64: 'X86-64', arm64: 'AArch64' };
const CROSS: Readonly<Record<string, string>> = { x64: 'x86_64-linux-gnu-g++', arm64: 'aarch64-linux-gnu-g++' };

const canBuild = (arch: string): boolean =>
  arch === process.arch || spawnSync(CROSS[arch] ?? '', ['--version']).status === 0;
const architectures = Object.keys(MACHINES).filter(canBuild);

let folder = '';
let installed = '';

/** Loads the addon in the installed package. Returns the path it was found at, and its operations. */
async function load(): Promise<{ readonly path: string; readonly operations: readonly string[] }> {
  const script = `import { defaultAddonPath } from './dist/src/native/addon-path.js';
    import { loadNative } from './dist/src/native/loader.js';
    process.stdout.write(JSON.stringify({ path: defaultAddonPath(), operations: Object.keys(loadNative()) }));`;
  const { stdout } = await run(process.execPath, ['--input-type=module', '-e', script], { cwd: installed });
  return JSON.parse(stdout) as { readonly path: string; readonly operations: readonly string[] };
}

const addonOf = (arch: string): string => join(installed, 'prebuilds', `linux-${arch}`, 'dstack_native.node');

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'package-'));
  installed = await installPacked(folder, (prebuilds) =>
    run(process.execPath, [join(root, 'scripts/prebuild-native.mjs'), '--out', prebuilds, ...architectures]),
  );
}, 5 * MINUTES);

afterAll(() => rm(folder, { recursive: true, force: true }));

describe.each(Object.keys(MACHINES))('the prebuilt addon for linux-%s', (arch) => {
  test('is for that machine, and needs of Node nothing but Node-API', async ({ skip }) => {
    if (!canBuild(arch)) return skip(`${CROSS[arch]} is not installed`);
    const header = (await run('readelf', ['-h', addonOf(arch)])).stdout;
    expect(header).toContain(MACHINES[arch]);
    const symbols = (await run('readelf', ['--dyn-syms', '-W', addonOf(arch)])).stdout.split('\n');
    const undefinedOnes = symbols
      .filter((line) => / UND \S/.test(line))
      .map((line) => / UND (\S+)/.exec(line)?.[1] ?? '');
    const libraries = /@(GLIBC|GLIBCXX|CXXABI|GCC)_/;
    const others = undefinedOnes.filter(
      (name) => !libraries.test(name) && !/^(__gmon_start__|_ITM_(de)?registerTMCloneTable)$/.test(name),
    );
    expect(others.length).toBeGreaterThan(30);
    expect(others.filter((name) => !/^napi_[a-z_0-9]+$/.test(name))).toEqual([]);
    return undefined;
  });

  test("loads beside Debian 12's libstdc++, which the default base images have", async ({ skip }) => {
    if (!canBuild(arch)) return skip(`${CROSS[arch]} is not installed`);
    const { stdout } = await run('readelf', ['--version-info', addonOf(arch)]);
    const needed = [...stdout.matchAll(/Name: GLIBCXX_3\.4\.(\d+)/g)].map(([, last]) => Number(last));
    expect(needed.length).toBeGreaterThan(0);
    expect(Math.max(...needed)).toBeLessThanOrEqual(30);
    return undefined;
  });

  test('names no folder of the machine it was built on', async ({ skip }) => {
    if (!canBuild(arch)) return skip(`${CROSS[arch]} is not installed`);
    const bytes = await readFile(addonOf(arch));
    expect(bytes.includes(root)).toBe(false);
    return undefined;
  });
});

test('the installed package loads the prebuilt addon, and installs without building', async () => {
  const { stderr } = await run(process.execPath, ['scripts/install-native.mjs'], { cwd: installed });
  expect(stderr).toBe('');
  const { path, operations } = await load();
  expect(path).toBe(addonOf(process.arch));
  expect(operations).toContain('openTpm');
});

test(
  'if the prebuilt addon needs a later glibc it builds its own, byte for byte the same, with no network',
  async ({ skip }) => {
    const prebuilt = await readFile(addonOf(process.arch));
    await writeFile(addonOf(process.arch), prebuilt.toString('latin1').replaceAll('GLIBC_2.', 'GLIBC_9.'), 'latin1');
    await expect(load()).rejects.toMatchObject({ stderr: expect.stringContaining('npm run build:native') as string });
    // Runs without any network but loopback, where the system allows a user to do that.
    const isolated = spawnSync('unshare', ['-rn', 'true']).status === 0;
    const [command, args] = isolated
      ? ['unshare', ['-rn', process.execPath, 'scripts/install-native.mjs']]
      : [process.execPath, ['scripts/install-native.mjs']];
    await run(command as string, args as string[], { cwd: installed });
    const { path } = await load();
    expect(path).toBe(join(installed, `build/native/linux-${process.arch}/dstack_native.node`));
    expect((await readFile(path)).equals(prebuilt)).toBe(true);
    if (!isolated) skip('built, but this system does not let a test take the network away');
  },
  5 * MINUTES,
);

test('without either it says how to get one', async () => {
  await rm(join(installed, 'prebuilds'), { recursive: true });
  await rm(join(installed, 'build'), { recursive: true, force: true });
  await mkdir(join(installed, 'build'));
  await expect(load()).rejects.toMatchObject({ stderr: expect.stringContaining('NATIVE_MODULE_MISSING') as string });
});
