import { execFile } from 'node:child_process';
import { existsSync, globSync } from 'node:fs';
import { cp, mkdir, rename, symlink } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { isBuilt } from '../../scripts/packed-files.ts';
import { addIgnoredFiles } from './stray-files.ts';

const run = promisify(execFile);

export const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));

interface Manifest {
  readonly version: string;
  readonly files: readonly string[];
  readonly dependencies: Readonly<Record<string, string>>;
}

type AddBinaries = (prebuilds: string) => Promise<unknown>;

const { version, files, dependencies } = createRequire(import.meta.url)('../../package.json') as Manifest;

/**
 * Packs the package as `npm publish` would and installs it, with links to its dependencies, in `folder/node_modules`.
 * Packs a copy of the checkout, because other tests would load binaries made in the checkout itself. The copy gets stray
 * files. It lacks the built JavaScript SDK, which `npm test -- install` and `runtimes` use.
 * @param addBinaries puts `prebuilds` into the copy; none by default
 * @returns the folder of the installed package
 */
export async function installPacked(folder: string, addBinaries?: AddBinaries): Promise<string> {
  // Each run of the tests has a temporary folder of its own, so its files share the tarball without binaries.
  const tarball = join(addBinaries === undefined ? tmpdir() : folder, 'dstack-node.tgz');
  if (!existsSync(tarball)) await rename(await pack(folder, addBinaries), tarball);
  await run('tar', ['-xzf', tarball, '-C', folder]);

  const installed = join(folder, 'node_modules', 'dstack-node');
  await mkdir(dirname(installed), { recursive: true });
  await rename(join(folder, 'package'), installed);
  for (const name of Object.keys(dependencies)) {
    await mkdir(dirname(join(folder, 'node_modules', name)), { recursive: true });
    await symlink(join(root, 'node_modules', name), join(folder, 'node_modules', name));
  }
  return installed;
}

async function pack(folder: string, addBinaries?: AddBinaries): Promise<string> {
  const stage = join(folder, 'stage');
  await copyPackedSources(stage);
  await cp(join(root, 'dist'), join(stage, 'dist'), { recursive: true });
  addIgnoredFiles(stage);
  await addBinaries?.(join(stage, 'prebuilds'));
  await run('npm', ['pack', '--ignore-scripts', '--pack-destination', folder], { cwd: stage, maxBuffer: 1 << 24 });
  return join(folder, `dstack-node-${version}.tgz`);
}

/** Copies the sources that the package's patterns match. The copy has no git, and no scripts to run before packing. */
export async function copyPackedSources(copy: string): Promise<void> {
  const patterns = files.filter((pattern) => pattern.startsWith('/') && !isBuilt(pattern)).map((path) => `.${path}`);
  for (const name of ['package.json', 'README.md', 'LICENSE', ...globSync(patterns, { cwd: root })])
    await cp(join(root, name), join(copy, name), { recursive: true });
}
