import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { NativeModuleError } from '../lib/errors/native-module-error.js';

export const BUILD_HELP = 'run `npm run build:native` in the package directory (needs Linux and a C++ compiler)';

/**
 * Path of this installation's addon, below the nearest folder above this file with a package.json:
 * `prebuilds/<platform>-<arch>` of the npm package if it suits this machine, else `build/native/<platform>-<arch>`,
 * even if that does not exist.
 * @throws NativeModuleError NATIVE_MODULE_MISSING when there is no such folder
 */
export function defaultAddonPath(): string {
  let folder = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(folder, 'package.json'))) {
    const above = dirname(folder);
    if (above === folder)
      throw new NativeModuleError(
        'NATIVE_MODULE_MISSING',
        `no package.json above ${fileURLToPath(import.meta.url)}: ${BUILD_HELP}`,
      );
    folder = above;
  }
  const target = `${process.platform}-${process.arch}`;
  const prebuilt = join(folder, 'prebuilds', target, 'dstack_native.node');
  return existsSync(prebuilt) && isGlibc() ? prebuilt : join(folder, 'build', 'native', target, 'dstack_native.node');
}

/** Prebuilt binaries are linked against glibc. */
function isGlibc(): boolean {
  // Otherwise the report makes reverse DNS queries for the machine's addresses.
  Object.assign(process.report, { excludeNetwork: true });
  const { header } = process.report.getReport() as { readonly header: { readonly glibcVersionRuntime?: string } };
  return header.glibcVersionRuntime !== undefined;
}
