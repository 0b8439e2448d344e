// Runs after npm has installed the package: builds the addon from source if no prebuilt binary fits. Without the addon
// only evidence from devices is unavailable, so a missing compiler does not fail the installation.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './native-compile.mjs';

/** A binary needs the C library that it was linked against, in that version or a later one. */
const loads = (addon) => spawnSync(process.execPath, ['--eval', 'require(process.argv[1])', addon]).status === 0;

const prebuilt = join(root, 'prebuilds', `${process.platform}-${process.arch}`, 'dstack_native.node');
// npm sets the second variable in its temporary clone of a git dependency, and runs this again in the package itself.
const isWanted =
  process.env.DSTACK_NODE_ADDON !== 'later' && !(process.env['_PACOTE_NO_PREPARE_'] && existsSync(join(root, 'src')));
// The loader prefers what is built here (src/native/addon-path.ts).
if (isWanted && !(existsSync(prebuilt) && loads(prebuilt))) {
  const { status } = spawnSync(process.execPath, [join(root, 'scripts', 'build-native.mjs')], {
    stdio: ['ignore', 2, 2],
  });
  if (status !== 0)
    console.error(
      'dstack-node: installed without its native addon; run `npm run build:native` in the package directory when a compiler is there',
    );
}
