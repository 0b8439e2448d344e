// @ts-check
// Before `npm pack` and `npm publish`: installs the packages of a fresh clone, and builds the binaries. A tarball gets
// those that this machine can build; a published package must have all. prepare.mjs follows.
import { installPackages, run } from './setup.mjs';

installPackages({ addon: false });
run(process.execPath, [
  'scripts/prebuild-native.mjs',
  ...(process.env['npm_command'] === 'publish' ? [] : ['--available']),
]);
