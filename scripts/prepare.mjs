// @ts-check
// npm runs this before it packs, after `npm install` in a checkout, and as the only build step of a git dependency.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { compile, root, run } from './setup.mjs';

// setup.mjs compiles by itself after it has installed the packages, and `--omit=dev` leaves no compiler.
if (process.env['DSTACK_NODE_ADDON'] !== 'later' && existsSync(join(root, 'node_modules/typescript'))) {
  compile();
  run(process.execPath, ['scripts/bundle-commands.mjs']);
  run(process.execPath, ['scripts/package-files.mjs']);
  run(process.execPath, ['sdk/typescript/build.mjs']);
  run(process.execPath, ['scripts/build-page.mjs']);
}
