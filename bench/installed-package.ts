import { execFile } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readdirSync, symlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';

/** Programs look for the package around their real path, so these cannot be links. */
const COPIED = ['bin', 'package.json'];
/** With `scripts` the commands take the folder for a checkout, and run its compiled files. */
const LEFT_OUT = ['scripts', 'dist'];

/**
 * Lays a built checkout out as npm installs it, with fresh bundles of its commands. The checkout is not changed.
 * @returns a folder in `directory`
 */
export async function installedPackage(path: string, directory: string): Promise<string> {
  const checkout = resolve(path);
  if (!existsSync(join(checkout, 'dist/src/bin/dstack.js')))
    throw new Error(`${path} is not a built checkout: it has no dist/src/bin/dstack.js`);
  const bundler = join(checkout, 'scripts/bundle-commands.mjs');
  const folder = mkdtempSync(join(directory, 'package-'));
  for (const name of COPIED) cpSync(join(checkout, name), join(folder, name), { recursive: true });
  for (const name of readdirSync(checkout))
    if (![...COPIED, ...LEFT_OUT].includes(name)) symlinkSync(join(checkout, name), join(folder, name));
  await promisify(execFile)(process.execPath, [bundler, join(folder, 'dist/commands')]);
  return folder;
}
