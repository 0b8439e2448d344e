// The installed package runs its bundles, and so does a clone after `npm run build`. Any other clone runs its sources.
import { existsSync } from 'node:fs';
import { CANNOT_RUN } from './required-node.mjs';

const at = (path) => new URL(`../${path}`, import.meta.url);

/**
 * Runs a program of src/bin.
 * @param bundle its name in dist/commands
 */
export async function start(program, bundle = program) {
  const entry = at(`dist/commands/${bundle}`);
  const isClone = existsSync(at('scripts/setup.mjs'));
  if (existsSync(entry) && (!isClone || existsSync(at('dist/compiled')))) return import(entry.href);
  if (!isClone) {
    console.error(
      'dstack: npm did not run the `prepare` script of this package. Install the tarball of `npm pack` instead.',
    );
    process.exit(CANNOT_RUN);
  }
  if (!existsSync(at('dist/page-and-client'))) {
    await (await import('../scripts/setup/packages.mjs')).installPackages();
    await import('../scripts/install-native.mjs');
    await (await import('../scripts/setup/compile.mjs')).buildPageAndClient();
  }
  return import(at(`src/bin/${program.replace(/js$/, 'ts')}`).href);
}
