// @ts-check
// An installed dstack-node has no Node, and npm has chosen its indirect dependencies without our lock file.
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../native-compile.mjs';
import { scratchFolder } from './scratch.mjs';
import { run } from './tools.mjs';

/**
 * The folder of a package in the pinned version. Unless that version is in our own node_modules, npm fetches it, and it
 * must have the pinned hash.
 * @param {import('../sbom.mjs').LockedPackage} locked
 */
export function pinnedPackage({ name, version, integrity }) {
  const installed = join(root, 'node_modules', name);
  const manifest = join(installed, 'package.json');
  if (existsSync(manifest) && JSON.parse(readFileSync(manifest, 'utf8')).version === version) return installed;

  console.error(`fetching ${name} ${version} with npm …`);
  const folder = scratchFolder();
  const options = [
    '--ignore-scripts',
    '--prefer-offline',
    '--no-json',
    '--no-dry-run',
    '--no-update-notifier',
    '--loglevel=error',
  ];
  const tarball = join(
    folder,
    run('npm', ['pack', `${name}@${version}`, '--pack-destination', folder, ...options], folder),
  );
  const found = `sha512-${createHash('sha512').update(readFileSync(tarball)).digest('base64')}`;
  if (found !== integrity)
    throw new Error(
      `npm gave ${name} ${version} with the hash ${found}, but ${integrity} is pinned. Check the registry that \`npm config get registry\` prints`,
    );
  run('tar', ['-xzf', tarball, '--no-same-owner', '-C', folder]);
  return join(folder, 'package');
}
