// The installed package runs its bundles. So does a checkout, unless its last build was that of `npm start`, which makes
// none. A checkout that was never built builds itself first.
import { existsSync } from 'node:fs';
import { CANNOT_RUN } from './required-node.mjs';

const at = (path) => new URL(`../${path}`, import.meta.url);

/**
 * Runs a program of src/bin.
 * @param bundle its name in dist/commands
 */
export async function start(program, bundle = program) {
  const isCheckout = existsSync(at('scripts/setup.mjs'));
  const isBundled = !isCheckout || ['dist/compiled', 'dist/commands'].every((path) => existsSync(at(path)));
  const entry = at(isBundled ? `dist/commands/${bundle}` : `dist/src/bin/${program}`);
  const built = existsSync(entry);
  if (!built && !isCheckout) {
    console.error(
      'dstack: npm did not run the `prepare` script of this package. Install the tarball of `npm pack` instead.',
    );
    process.exit(CANNOT_RUN);
  }
  if (!built) {
    await (await import('../scripts/setup/packages.mjs')).installPackages();
    await import('../scripts/install-native.mjs');
    await (await import('../scripts/setup/compile.mjs')).compileServices();
  }
  await import(entry.href);
}
