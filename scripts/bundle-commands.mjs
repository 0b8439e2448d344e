// @ts-check
// Bundles the commands of the npm package with the packages that they use, and writes the package's bill of materials.
//   node scripts/bundle-commands.mjs [<folder instead of dist/commands>]
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { builtinModules } from 'node:module';
import { basename, join, relative } from 'node:path';
import { rolldown } from 'rolldown';
import { root } from './native-compile.mjs';
import { lockedPackages, writeSbom } from './sbom.mjs';
import { licensesOf } from './third-party-licenses.mjs';
import { THREADS } from './threads.mjs';

const folder = process.argv[2] ?? join(root, 'dist/commands');

/**
 * An `import` of node:http reads all that it exports, and so loads a WebSocket client.
 * @type {import('rolldown').Plugin}
 */
const lazyHttp = {
  name: 'lazy-http',
  // Without the filters, the bundler would call into JavaScript for every import.
  resolveId: { filter: { id: /^(node:)?http$/ }, handler: () => '\0http' },
  load: {
    filter: { id: /http$/ },
    handler: (id) => (id === '\0http' ? "module.exports = process.getBuiltinModule('node:http');" : null),
  },
};

/**
 * The first statement of `dstack`. Chunks name each other exactly, thousands of times, and Node would ask the disk
 * about each of these imports.
 */
const DIRECT_IMPORTS = `((folder) => process.getBuiltinModule('node:module').registerHooks({
  resolve: (name, context, next) =>
    /^[.][/][\\w.-]+[.]js$/.test(name) && context.parentURL?.startsWith(folder)
      ? { url: folder + name.slice(2), format: 'module', shortCircuit: true }
      : next(name, context),
}))(new URL('./', import.meta.url).href);`;

/**
 * A chunk is named after a module in it, not after its bytes. A service that runs while the package is replaced then
 * still finds the chunks that it loads late.
 * @param {import('rolldown').PreRenderedChunk} chunk
 */
function chunkName({ facadeModuleId, moduleIds, name }) {
  const module = facadeModuleId ?? moduleIds.findLast((id) => id.startsWith(root));
  const path = module?.startsWith(root) ? relative(root, module) : name;
  const words = path.replace(/^(src|node_modules)\W+|\.\w+$/g, '').replaceAll(/[^\w-]+/g, '.');
  return facadeModuleId ? words : `${words}.shared`;
}

/**
 * All files go into one folder, since programs look for threads beside themselves.
 * @param {Record<string, string>} entries paths in the checkout, by the name of their bundle
 * @param {string} prefix of the names of chunks
 * @returns the paths of the bundled modules
 */
async function bundle(entries, prefix) {
  const build = await rolldown({
    cwd: root,
    input: entries,
    platform: 'node',
    external: [...builtinModules],
    plugins: [lazyHttp],
    // The main file of jsonc-parser is UMD, whose imports no bundler can follow. The libraries get this file inlined.
    resolve: { symlinks: false, alias: { 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' } },
    checks: { pluginTimings: false },
    onLog(_level, { message }) {
      throw new Error(message);
    },
  });
  const { output } = await build.write({
    dir: folder,
    chunkFileNames: (chunk) => `${prefix}${chunkName(chunk)}.js`,
    intro: ({ name }) => (name === 'dstack' ? DIRECT_IMPORTS : ''),
    // With one-letter names, chunks of two releases could link to each other's wrong exports.
    minifyInternalExports: false,
    comments: false,
    // Names and lines stay for stack traces. Node keeps text that is not ASCII in two bytes a character.
    minify: { compress: false, mangle: false, codegen: { asciiOnly: true, removeWhitespace: false } },
  });
  await build.close();
  return output.flatMap((file) => (file.type === 'chunk' ? file.moduleIds : []));
}

rmSync(folder, { recursive: true, force: true });
const modules = await bundle(
  { dstack: 'src/bin/dstack.ts', 'dstack-guest-agent': 'src/bin/dstack-guest-agent.ts' },
  '',
);
// Among the others, the code of these would be split into the many small chunks that they share.
const apart = { verify: 'src/cli/verify/main', ...Object.fromEntries(THREADS.map((path) => [basename(path), path])) };
for (const [name, path] of Object.entries(apart)) modules.push(...(await bundle({ [name]: `${path}.ts` }, `${name}.`)));
writeFileSync(join(folder, 'third-party-licenses.txt'), licensesOf(modules));

/** @type {Record<string, { dev?: boolean, link?: boolean }>} */
const locked = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8')).packages;
const dependencies = Object.entries(locked)
  .filter(([path, { dev, link }]) => path.startsWith('node_modules/') && !dev && !link)
  // The lock file cannot mark the optional packages of tools/node as being for development.
  .filter(([path]) => !path.startsWith('node_modules/node-linux-'))
  .map(([path]) => path.slice('node_modules/'.length));
// Only the verifier page and the JavaScript SDK have these. A test compares the list with their licence files.
const forBrowsers = ['base64-js', 'buffer', 'ieee754'];
const packages = lockedPackages({ modules, packages: [...dependencies, ...forBrowsers] });
writeSbom(join(folder, 'sbom.cdx.json'), { name: 'dstack-node', packages });
