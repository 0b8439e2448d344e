import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { NativeModuleError } from '../lib/errors/native-module-error.js';
import { packageFolder } from '../lib/files/build-version.js';

export const BUILD_HELP = 'run `npm run build:native` in the package directory (needs Linux and a C++ compiler)';

/**
 * Path of this installation's addon, below the nearest folder above this file with a package.json:
 * `build/native/<platform>-<arch>`, which was compiled for this machine, else `prebuilds/<platform>-<arch>` of the npm
 * package. Without either, the path of the first.
 * @throws NativeModuleError NATIVE_MODULE_MISSING when there is no such folder
 */
export function defaultAddonPath(): string {
  const folder = packageFolder();
  if (!existsSync(join(folder, 'package.json')))
    throw new NativeModuleError(
      'NATIVE_MODULE_MISSING',
      `no package.json above ${fileURLToPath(import.meta.url)}: ${BUILD_HELP}`,
    );
  const target = `${process.platform}-${process.arch}`;
  const prebuilt = join(folder, 'prebuilds', target, 'dstack_native.node');
  const built = join(folder, 'build', 'native', target, 'dstack_native.node');
  return existsSync(built) || !existsSync(prebuilt) ? built : prebuilt;
}
