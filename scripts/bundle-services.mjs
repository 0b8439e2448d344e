import { builtinModules } from 'node:module';
import { basename, join, relative } from 'node:path';
import { rolldown } from 'rolldown';
import { root } from './native-compile.mjs';
import { licensesOf } from './third-party-licenses.mjs';

/**
 * An `import` of node:http reads all that it exports, and so loads a WebSocket client.
 * Taken as an object, it loads what is used.
 */
const lazyHttp = {
  name: 'lazy-http',
  resolveId: (id) => (/^(node:)?http$/.test(id) ? '\0http' : null),
  load: (id) => (id === '\0http' ? "module.exports = process.getBuiltinModule('node:http');" : null),
};

/** @param replaced paths in the checkout, each with the path of the module that its importers get instead */
const replacing = (replaced) => ({
  name: 'replacing',
  async resolveId(id, importer) {
    if (!id.startsWith('.') || importer?.startsWith(join(root, 'src')) !== true) return null;
    const resolved = await this.resolve(id, importer);
    const other = resolved === null ? undefined : replaced[relative(root, resolved.id)];
    return other === undefined ? resolved : join(root, other);
  },
});

/**
 * Bundles modules with all they import. What they load only when they need it stays a file of its own.
 * @param entries paths in the checkout
 * @param folder receives all files, each entry under its own name, since programs look for threads beside themselves
 * @param commonJs writes .cjs files in place of ES modules
 * @param names of the entries that get another name than their own, by path
 * @param replaced as for `replacing`
 * @returns the ids of the modules in it, their texts by file, and the licences of their packages
 */
export async function bundleServices(entries, folder, { commonJs, names, replaced }) {
  const extension = commonJs ? 'cjs' : 'js';
  const bundle = await rolldown({
    cwd: root,
    input: Object.fromEntries(entries.map((path) => [names[path] ?? basename(path, '.ts'), join(root, path)])),
    platform: 'node',
    external: builtinModules,
    plugins: [commonJs ? null : lazyHttp, Object.keys(replaced).length === 0 ? null : replacing(replaced)],
    // Names and their order come from the paths in the checkout, wherever its packages are linked to.
    // The main file of jsonc-parser is UMD, whose imports no bundler can follow. The libraries get this file inlined.
    resolve: { symlinks: false, alias: { 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' } },
    onLog(_level, { message }) {
      throw new Error(message);
    },
  });
  const { output } = await bundle.write({
    dir: folder,
    ...(commonJs ? { format: 'cjs', exports: 'named', strict: true, dynamicImportInCjs: false } : { format: 'es' }),
    entryFileNames: `[name].${extension}`,
    chunkFileNames: `[name]-[hash].${extension}`,
    // Comments are for the sources. Names and lines stay, so that a stack trace can be read.
    comments: false,
    // Node keeps text with any other character in two bytes each.
    minify: { compress: false, mangle: false, codegen: { asciiOnly: true, removeWhitespace: false } },
  });
  await bundle.close();
  const modules = output.flatMap(({ moduleIds = [] }) => moduleIds);
  const textsOf = (chunk) =>
    Object.fromEntries(Object.entries(chunk.modules).map(([id, { code }]) => [id, code ?? '']));
  const chunks = Object.fromEntries(output.map((chunk) => [chunk.fileName, textsOf(chunk)]));
  return { modules, chunks, licenses: licensesOf(modules) };
}
