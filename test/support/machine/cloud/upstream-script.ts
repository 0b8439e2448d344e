// Upstream's own `dstack-cloud`, if the person who runs the tests has a copy.
import { createHash } from 'node:crypto';
import { globSync, readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import type { Additions } from '../machine.ts';

/** Of dstack/scripts/bin/dstack-cloud in Dstack-TEE/dstack at baea8aeb9367d604dde7440e44cccd11eecd09ee. */
const SHA256 = '0ae24341d6caddd1a6e2a7d88ede3c22da5013669b0513d69275c0808560c9ac';
/** What it needs and the machines lack, among the files of make-disk-tools.sh. */
const NEEDED = ['usr/bin/mcopy', 'usr/sbin/{mkfs.fat,sgdisk}', 'usr/lib/*/libpopt.so.0'];

/** @returns the script, and the laptop's mounts for it; null without DSTACK_CLOUD */
export function upstreamScript(): { readonly text: string; readonly mounts: Additions['mounts'] } | null {
  // scripts/machine/site.ts sets the second with the first.
  const { DSTACK_CLOUD: path, DISK_TOOLS: tools = '' } = process.env;
  if (!path) return null;
  const script = readFileSync(path);
  if (createHash('sha256').update(script).digest('hex') !== SHA256)
    throw new Error(`DSTACK_CLOUD names ${path}, whose SHA-256 is not ${SHA256}`);
  const files = globSync(NEEDED, { cwd: tools });
  const mounts = Object.fromEntries(files.map((file) => [`/${file}`, { source: realpathSync(join(tools, file)) }]));
  return { text: String(script), mounts };
}
