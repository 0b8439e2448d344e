import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { rolldown } from 'rolldown';
import { root } from './native-compile.mjs';
import { reachedFiles } from './reached-files.mjs';
import { licensesOf } from './third-party-licenses.mjs';

const ENTRY = 'src/attestation/index';
const NODE_ENTRY = 'src/verifier/library';

function onLog(_level, { message }) {
  throw new Error(message);
}

/**
 * Bundles a module and everything it imports into one file for browsers. `node:crypto` and `Buffer` are replaced by the
 * files in src/lib/crypto/browser/; nothing else differs from the services.
 * @param folder receives a file with the licences of the packages in the bundle
 * @param {'es' | 'cjs'} format
 * @returns the code
 */
export async function bundleForBrowsers(input, folder, format = 'es') {
  const bundle = await rolldown({
    input,
    platform: 'browser',
    resolve: {
      alias: {
        'node:crypto': join(root, 'src/lib/crypto/browser/node-crypto.ts'),
        'node:buffer': join(root, 'src/lib/crypto/browser/node-buffer.ts'),
      },
    },
    transform: { inject: { Buffer: ['node:buffer', 'Buffer'] }, target: 'es2022' },
    onLog,
  });
  const { output } = await bundle.generate({ format, strict: format === 'cjs', codeSplitting: false });
  await bundle.close();
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'third-party-licenses.txt'), licensesOf(output[0].moduleIds));
  return output[0].code;
}

/** The verifier as a library. */
export async function bundleVerifier(file) {
  writeFileSync(file, await bundleForBrowsers(join(root, `${ENTRY}.ts`), dirname(file)));
}

/**
 * What `dstack-node/verify` is in Node: it checks the connection too. Its packages are among those of the other bundle.
 * @param {'es' | 'cjs'} format
 */
export async function bundleVerifierForNode(file, format = 'es') {
  // For the platform `node`, the bundle would get the UMD build of jsonc-parser, which requires its files while it runs.
  const resolve = { mainFields: ['module', 'main'] };
  const bundle = await rolldown({
    input: join(root, `${NODE_ENTRY}.ts`),
    platform: 'neutral',
    transform: { define: format === 'cjs' ? { 'import.meta.url': 'undefined' } : {} },
    resolve,
    external: /^node:/,
    onLog,
  });
  await bundle.write({ file, format, strict: format === 'cjs', dynamicImportInCjs: false, codeSplitting: false });
  await bundle.close();
}

/** Both verifiers in CommonJS, for loaders that cannot `require` an ES module, as Jest's. They go into `cjs` below `folder`. */
export async function bundleVerifierForRequire(folder) {
  const code = await bundleForBrowsers(join(root, `${ENTRY}.ts`), folder, 'cjs');
  mkdirSync(join(folder, 'cjs'), { recursive: true });
  writeFileSync(join(folder, 'cjs/verify.js'), code);
  await bundleVerifierForNode(join(folder, 'cjs/node.js'), 'cjs');
  writeFileSync(join(folder, 'cjs/package.json'), '{"type":"commonjs"}\n');
}

/** Copies those declarations of `dist` that describe the bundles into `folder`. */
export function copyDeclarations(dist, folder) {
  for (const file of reachedFiles(dist, [`${NODE_ENTRY}.d.ts`])) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    copyFileSync(join(dist, file), join(folder, file));
  }
}
