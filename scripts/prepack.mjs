// @ts-check
// Before `npm pack` and `npm publish`: installs the packages of a fresh clone, and builds the binaries. A tarball gets
// those that this machine can build; a published package must have all. prepare.mjs follows.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { root, run } from './setup.mjs';
import { distrustCompiled } from './setup/compile.mjs';
import { installPackages } from './setup/packages.mjs';

run(process.execPath, ['scripts/check-untracked.ts']);
await installPackages(['test']);
// Nothing is packed that an earlier build, or an edit of its files, has left.
distrustCompiled();
rmSync(join(root, 'prebuilds'), { recursive: true, force: true });
run(process.execPath, [
  'scripts/prebuild-native.mjs',
  ...(process.env['npm_command'] === 'publish' ? [] : ['--available']),
]);
