// The installed package runs its bundles. A checkout never does, so that no stale bundle hides a change; it builds
// itself first if it was never built.
import { existsSync } from 'node:fs';
import { CANNOT_RUN, goOnInCurrentNode, requireUsableNode } from './current-node.mjs';

const at = (path) => new URL(`../${path}`, import.meta.url);

/**
 * Runs a program of src/bin.
 * @param bundle its name in dist/commands
 */
export async function start(program, bundle = program) {
  requireUsableNode();
  const isCheckout = existsSync(at('scripts/setup.mjs'));
  const entry = at(isCheckout ? `dist/src/bin/${program}` : `dist/commands/${bundle}`);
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
  }
  await goOnInCurrentNode();
  if (!built) await (await import('../scripts/setup/compile.mjs')).compileServices();
  await import(entry.href);
}
