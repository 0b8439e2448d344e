// Most of a start goes into loading modules, so each process of `dstack dev` first makes that cheaper.
import module from 'node:module';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { QUICK_START } from '../../lib/config/quick-start.ts';

/** For stripped sources and V8's bytecode. Node's own choice is in /tmp, where another user could plant code. It need not be writable. */
const cacheFolder = (): string =>
  process.env['NODE_COMPILE_CACHE'] || join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'dstack-dev');

export function loadQuickly(): void {
  module.enableCompileCache(cacheFolder());
}

/** The first code and the environment for a service that starts quickly. A byte on its standard input gives it its turn. */
export function quickLaunch(): { readonly code: string; readonly env: NodeJS.ProcessEnv } {
  const turn = "new Promise((go) => process.stdin.ref().once('data', () => go(process.stdin.unref())))";
  return { code: `globalThis.${QUICK_START} = ${turn}`, env: { ...process.env, NODE_COMPILE_CACHE: cacheFolder() } };
}
