// `npm test -- dependencies [<vitest's arguments>]`: runs test/dependencies in private namespaces, whose only network is
// loopback.
import { spawnSync } from 'node:child_process';
import { existsSync, readlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fail, kernelLacks } from './machine/cache.ts';

/** Programs, with their Debian packages. */
const NEEDED = {
  unshare: 'util-linux',
  mount: 'mount',
  ip: 'iproute2',
  dnsmasq: 'dnsmasq-base',
  nft: 'nftables',
  tinyproxy: 'tinyproxy-bin',
  openssl: 'openssl',
};
/** With its own process ids, a run that is killed leaves no process behind. */
const NAMESPACES = ['--map-root-user', '--net', '--mount', '--pid', '--kill-child', '--mount-proc'];
/** What the tests ask of the kernel. */
const PROBE =
  'nft add table ip probe && mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 probe /tmp 3<>/dev/fuse';

process.chdir(dirname(import.meta.dirname));
const PATH = `${process.env['PATH']}:/usr/sbin`;
const missing = Object.entries(NEEDED)
  .filter(([program]) => !PATH.split(':').some((folder) => existsSync(join(folder, program))))
  .map(([, name]) => name);
if (missing.length > 0) fail(`install these packages first: ${missing.join(' ')}`);

const env = { ...process.env, PATH, OUTER_NETWORK: readlinkSync('/proc/self/ns/net') };
function inNamespaces(script: string, ...args: string[]): number {
  const command = [...NAMESPACES, 'sh', '-c', `ip link set lo up && ${script}`, 'sh', ...args];
  return spawnSync('unshare', command, { stdio: 'inherit', env }).status ?? 1;
}

if (inNamespaces(PROBE) !== 0) kernelLacks('user and network namespaces with nftables and /dev/fuse in them');
const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--mode', 'dependencies', ...process.argv.slice(2)];
process.exit(inNamespaces('"$@"', process.execPath, ...vitest));
