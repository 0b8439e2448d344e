// The installed package ships dist/; a checkout that was never built builds itself first.
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { goOnInCurrentNode, requireUsableNode } from './current-node.mjs';

/** Runs a program of dist/src/bin. */
export async function start(program) {
  requireUsableNode();
  const entry = new URL(`../dist/src/bin/${program}`, import.meta.url);
  const built = existsSync(fileURLToPath(entry));
  if (!built && !existsSync(new URL('../scripts/setup.mjs', import.meta.url))) {
    console.error(
      'dstack: npm did not run the `prepare` script of this package. Install the tarball of `npm pack` instead.',
    );
    process.exit(1);
  }
  const setup = built ? null : await import('../scripts/setup.mjs');
  setup?.installPackages();
  await goOnInCurrentNode();
  setup?.compile();
  await import(entry.href);
}
