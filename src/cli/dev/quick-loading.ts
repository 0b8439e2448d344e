// Most of a start goes into loading modules, so each process of `dstack dev` first makes that cheaper.
import module from 'node:module';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { QUICK_START } from '../../lib/config/quick-start.ts';

/** The package runs a few bundles, and `npm start` a thousand compiled files. */
const isCheckout = import.meta.url.endsWith('/dist/src/cli/dev/quick-loading.js');

/** For V8's bytecode. Node's own choice is in /tmp, where another user could plant code. It need not be writable. */
const cacheFolder = (): string =>
  process.env['NODE_COMPILE_CACHE'] || join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'dstack-dev');

export function loadQuickly(): void {
  module.enableCompileCache(cacheFolder());
  if (!isCheckout) return;
  const compiled = new URL('../../../', import.meta.url).href;
  // Our files name each other exactly, and all are ES modules. Node would ask the disk about each import.
  module.registerHooks({
    resolve: (specifier, context, next) =>
      specifier.startsWith('.') && specifier.endsWith('.js') && context.parentURL?.startsWith(compiled)
        ? { url: new URL(specifier, context.parentURL).href, format: 'module', shortCircuit: true }
        : next(specifier, context),
  });
}

/** The first code and the environment for a service that starts quickly. A byte on its standard input gives it its turn. */
export function quickLaunch(): { readonly code: string; readonly env: NodeJS.ProcessEnv } {
  const turn = "new Promise((go) => process.stdin.ref().once('data', () => go(process.stdin.unref())))";
  const loading = isCheckout ? `(await import(${JSON.stringify(import.meta.url)})).loadQuickly()` : '';
  return {
    code: `globalThis.${QUICK_START} = ${turn}; ${loading}`,
    env: { ...process.env, NODE_COMPILE_CACHE: cacheFolder() },
  };
}
