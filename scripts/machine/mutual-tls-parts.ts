// Fetches and builds what the images of test/machine/mutual-tls.test.ts are made of, since the machines have no network.
// It takes vitest's arguments, and does nothing for a run without that file.
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseCLI } from 'vitest/node';
import { run } from './cache.ts';
import { requireTools } from './site.ts';

const TEST = 'test/machine/mutual-tls.test.ts';
const PARTS = resolve('build/mutual-tls-parts');

function buildExample(): void {
  run('env', '-C', PARTS, resolve('examples/cluster/build.sh'));
  const wheels = ['--dest', join(PARTS, 'wheels'), '--python-version', '3.15', '--only-binary', ':all:'];
  run('pip3', 'download', '--quiet', ...wheels, '--requirement', 'examples/cluster/orders/requirements.txt');
}

function installPostgres(): void {
  const folder = join(PARTS, 'postgres');
  if (existsSync(join(folder, 'bin/postgres'))) return;
  const place = ['--always-copy', '-p', folder, '--relocate-prefix', '/opt/postgres'];
  run('micromamba', 'create', '-qy', ...place, '-c', 'conda-forge', 'postgresql=18');
}

/** The SDK as last built, and the libraries in the versions that the other tests have. */
function installLibraries(): void {
  const folder = join(PARTS, 'libraries');
  const versionOf = (name: string): string =>
    (JSON.parse(readFileSync(`node_modules/${name}/package.json`, 'utf8')) as { version: string }).version;
  const dependencies = Object.fromEntries(['knex', 'pg', 'sequelize', 'undici'].map((name) => [name, versionOf(name)]));
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ dependencies }));
  run('npm', 'install', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error', '--prefix', folder);
  for (const name of ['package.json', 'dist'])
    cpSync(join('sdk/typescript', name), join(folder, 'node_modules/@dstack/sdk', name), { recursive: true });
}

const { filter } = parseCLI(['vitest', 'run', ...process.argv.slice(2)]);
if (filter.length === 0 || filter.some((text) => resolve(TEST).includes(text))) {
  requireTools();
  mkdirSync(PARTS, { recursive: true });
  buildExample();
  installPostgres();
  installLibraries();
}
