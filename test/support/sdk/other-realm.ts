import { createRequire } from 'node:module';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { rolldown } from 'rolldown';

/** Node's own globals. Those of the language, such as `Error`, `Map` and `Uint8Array`, are new in each context. */
const OF_NODE =
  /^(?:process|Buffer|URL\w*|Abort\w+|Text\w+coder|crypto|CryptoKey|DOMException|performance|(?:set|clear)[A-Z]\w+|[ab]to[ab])$/;

/**
 * Loads a module as Jest does: in a context of its own, with the modules of Node from outside.
 * @param file path from the root of the checkout
 */
export async function loadInOtherRealm<Module>(file: string): Promise<Module> {
  const input = join(import.meta.dirname, '../../..', file);
  const bundle = await rolldown({ input, platform: 'node', resolve: { mainFields: ['module', 'main'] } });
  const { output } = await bundle.generate({ format: 'cjs', codeSplitting: false });
  await bundle.close();
  const names = Object.getOwnPropertyNames(globalThis).filter((name) => OF_NODE.test(name));
  const globals = Object.fromEntries(names.map((name) => [name, Reflect.get(globalThis, name)]));
  const exports = {};
  runInNewContext(`globalThis.global = globalThis; ${output[0].code}`, {
    ...globals,
    exports,
    require: createRequire(input),
    __filename: input,
  });
  return exports as Module;
}
