// `npm test -- firmware [<vitest's arguments>]`: boots disks in QEMU with OVMF, a software TPM and systemd's stub.
// Needs Debian, and neither root nor KVM.
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fail, run } from './machine/cache.ts';

const RECIPE = 'test/support/firmware/fetch-parts.sh';
/** Programs, with their Debian packages. */
const NEEDED = {
  'apt-get': 'apt',
  'qemu-system-x86_64': 'qemu-system-x86',
  swtpm_setup: 'swtpm-tools',
  sgdisk: 'gdisk',
  'mkfs.vfat': 'dosfstools',
  'mkfs.ext4': 'e2fsprogs',
  mcopy: 'mtools',
  cpio: 'cpio',
  python3: 'python3',
  xz: 'xz-utils',
};

process.chdir(dirname(import.meta.dirname));
const folders = `${process.env['PATH']}:/usr/sbin`.split(':');
const missing = Object.entries(NEEDED)
  .filter(([program]) => !folders.some((folder) => existsSync(join(folder, program))))
  .map(([, name]) => name);
if (missing.length > 0) fail(`install these packages first: ${missing.join(' ')}`);

const recipeHash = createHash('sha256').update(readFileSync(RECIPE)).digest('hex');
const parts = resolve('build/firmware-cache', recipeHash.slice(0, 12));
if (!existsSync(parts)) {
  const unfinished = `${parts}.unfinished`;
  rmSync(unfinished, { recursive: true, force: true });
  mkdirSync(unfinished, { recursive: true });
  run('bash', RECIPE, unfinished);
  renameSync(unfinished, parts);
}

const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--mode', 'firmware', ...process.argv.slice(2)];
const env = { ...process.env, FIRMWARE_PARTS: parts };
process.exit(spawnSync(process.execPath, vitest, { stdio: 'inherit', env }).status ?? 1);
