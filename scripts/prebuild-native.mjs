// Builds the binaries for the npm package: prebuilds/linux-<arch>/dstack_native.node for glibc, with the same sources
// and flags as any other build. Builds both architectures, or those given; with --available, only those that this
// machine has a compiler for:
//   node scripts/prebuild-native.mjs [--out <folder instead of prebuilds>] [--available] [x64] [arm64]
import { copyFileSync, mkdirSync, renameSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { canCompile, compileAddon, fail, root } from './native-compile.mjs';

const ARCHITECTURES = ['x64', 'arm64'];

const { values, positionals } = parseArgs({
  options: { out: { type: 'string', default: join(root, 'prebuilds') }, available: { type: 'boolean' } },
  allowPositionals: true,
});
const unknown = positionals.filter((arch) => !ARCHITECTURES.includes(arch));
if (unknown.length > 0) fail(`no such architecture: ${unknown.join(', ')}`);
if (process.platform !== 'linux' && !values.available) fail('prebuilt binaries are made on Linux');

for (const arch of positionals.length > 0 ? positionals : ARCHITECTURES) {
  if (values.available && !canCompile(arch)) {
    console.error(
      `build-native: no compiler for linux-${arch}; there the addon is built when the package is installed`,
    );
    continue;
  }
  const target = join(values.out, `linux-${arch}`, 'dstack_native.node');
  mkdirSync(dirname(target), { recursive: true });
  copyFileSync(await compileAddon(arch), `${target}.${process.pid}`);
  renameSync(`${target}.${process.pid}`, target);
}
