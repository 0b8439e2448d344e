// @ts-check
// npm runs this before it packs, after `npm install` in a checkout, and as the only build step of a git dependency.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root, run } from './setup.mjs';
import { compileAll } from './setup/compile.mjs';

// Our own set-up compiles after it has installed the packages, and `--omit=dev` leaves no tools.
if (process.env['DSTACK_NODE_ADDON'] !== 'later' && existsSync(join(root, 'node_modules/vite'))) {
  await compileAll();
  run(process.execPath, ['sdk/typescript/build.mjs']);
}
