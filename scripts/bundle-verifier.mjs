import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { rolldown } from 'rolldown';
import { root } from './native-compile.mjs';
import { reachedFiles } from './reached-files.mjs';
import { licensesOf } from './third-party-licenses.mjs';

const ENTRY = 'src/attestation/index';

/**
 * Bundles a module and everything it imports into one file for browsers. `node:crypto` and `Buffer` are replaced by the
 * files in src/lib/crypto/browser/; nothing else differs from the services. Beside it goes a file with the licences of the
 * packages in it.
 */
export async function bundleForBrowsers(input, file) {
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
    onLog(_level, { message }) {
      throw new Error(message);
    },
  });
  const { output } = await bundle.write({ format: 'es', file });
  await bundle.close();
  writeFileSync(join(dirname(file), 'third-party-licenses.txt'), licensesOf(output[0].moduleIds));
}

/** The verifier as a library. */
export const bundleVerifier = (file) => bundleForBrowsers(join(root, `${ENTRY}.ts`), file);

/** Copies the declarations that describe the bundle into `folder`. They come from dist/, which must be built. */
export function copyDeclarations(folder) {
  const dist = join(root, 'dist');
  for (const file of reachedFiles(dist, [`${ENTRY}.d.ts`])) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    copyFileSync(join(dist, file), join(folder, file));
  }
}
