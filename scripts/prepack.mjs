// @ts-check
// Before `npm pack` and `npm publish`: installs the packages of a fresh clone, and builds the binaries. A tarball gets
// those that this machine can build; a published package must have all. prepare.mjs follows.
import { run } from './setup.mjs';
import { installPackages } from './setup/packages.mjs';

await installPackages(['test']);
run(process.execPath, [
  'scripts/prebuild-native.mjs',
  ...(process.env['npm_command'] === 'publish' ? [] : ['--available']),
]);
