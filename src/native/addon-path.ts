import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { NativeModuleError } from '../lib/errors/native-module-error.ts';
import { ownFile, packageFolder } from '../lib/files/build-version.ts';

export const BUILD_HELP = 'run `npm run build:native` in the package directory (needs Linux and a C++ compiler)';

/**
 * Path of this installation's addon: `build/native/<platform>-<arch>`, which was compiled for this machine, else
 * `prebuilds/<platform>-<arch>` of the npm package. Without either, the path of the first.
 * @throws NativeModuleError NATIVE_MODULE_MISSING when there is no installation
 */
export function defaultAddonPath(): string {
  const nearest = packageFolder();
  // An image has the addon, and a clone or the npm package can build it. Any other package.json is an application's.
  const isOurs = existsSync(addonIn(nearest)) || isThisPackage(nearest);
  return addonIn(isOurs ? nearest : installationForBundle());
}

function isThisPackage(folder: string): boolean {
  const path = join(folder, 'package.json');
  return existsSync(path) && /"name":\s*"dstack-node"/.test(readFileSync(path, 'utf8'));
}

function addonIn(folder: string): string {
  const target = `${process.platform}-${process.arch}`;
  const prebuilt = join(folder, 'prebuilds', target, 'dstack_native.node');
  const built = join(folder, 'build', 'native', target, 'dstack_native.node');
  return existsSync(built) || !existsSync(prebuilt) ? built : prebuilt;
}

/** The package that an import would find from the application's bundle that has this code. */
function installationForBundle(): string {
  for (let folder = dirname(ownFile()); ; folder = dirname(folder)) {
    const installed = join(folder, 'node_modules', 'dstack-node');
    if (existsSync(installed)) return installed;
    if (dirname(folder) === folder)
      throw new NativeModuleError(
        'NATIVE_MODULE_MISSING',
        `the bundle ${ownFile()} has no native addon: install dstack-node in its folder, or in one above it`,
      );
  }
}
