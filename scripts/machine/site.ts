// Enters the namespaces in which test machines run. test/support/machine/site.sh goes on from there.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { diskTools, fail, kernelLacks, machineParts } from './cache.ts';

const PREFIX = 'dstack-machines-';
/** The package of each program. All but micromamba are Debian's. */
const NEEDED = {
  debootstrap: 'debootstrap',
  ip: 'iproute2',
  curl: 'curl',
  openssl: 'openssl',
  setpriv: 'util-linux',
  pip3: 'python3-pip',
  micromamba: 'micromamba',
};
const PATH = `${process.env['PATH']}:/usr/sbin:/sbin`;

/** The cgroup of the site that the process `pid` has started. */
export function cgroupOf(pid: number): string {
  const mounted = /^\S+ (\S+) cgroup2 /m.exec(readFileSync('/proc/self/mounts', 'utf8'))?.[1];
  return join(mounted ?? kernelLacks('a mounted cgroup2 file system'), `${PREFIX}${pid}`);
}

export function requireTools(more: Readonly<Record<string, string>> = {}): void {
  if (process.getuid?.() !== 0) fail('test machines need root, to map users into their namespace');
  if (spawnSync('unshare', ['--user', 'true']).status === 1) kernelLacks('user namespaces');
  process.env['PATH'] = PATH;
  const missing = Object.entries({ ...NEEDED, ...more })
    .filter(([program]) => !PATH.split(':').some((folder) => existsSync(join(folder, program))))
    .map(([, name]) => name);
  if (missing.length > 0) fail(`install these packages first: ${missing.join(' ')}`);
}

/** Only cgroups without processes can be removed. */
const removeCgroup = (path: string): boolean => spawnSync('find', [path, '-type', 'd', '-delete']).status === 0;

/** A run that was killed with SIGKILL leaves its empty cgroups, and nothing else. */
function removeAbandoned(parent: string): void {
  for (const name of readdirSync(parent))
    if (name.startsWith(PREFIX) && !existsSync(`/proc/${name.slice(PREFIX.length)}`)) removeCgroup(join(parent, name));
}

/** Runs a command where it can boot machines. Everything ends with it, or with this process. @returns its status */
export async function runInSite(command: readonly string[]): Promise<number> {
  const { root, images } = machineParts();
  const DISK_TOOLS = process.env['DSTACK_CLOUD'] ? diskTools() : undefined;
  const cgroup = cgroupOf(process.pid);
  removeAbandoned(join(cgroup, '..'));
  mkdirSync(cgroup);
  // Only a process outside a user namespace can map more than one user into it, so the shell waits for that.
  const enter =
    'echo >&3 && read _ <&3 && exec setpriv --pdeathsig KILL unshare -nmpfiuC --kill-child --mount-proc "$@" 3>&-';
  const site = ['bash', 'test/support/machine/site.sh', root, images, ...command];
  const { npm_execpath, CI, NO_COLOR, TERM, TEST_SAMPLE, FLEET_SEED, DSTACK_CLOUD } = process.env;
  const child = spawn('unshare', ['--user', 'sh', '-c', enter, 'sh', ...site], {
    stdio: ['ignore', 'inherit', 'inherit', 'pipe'],
    env: { PATH, npm_execpath, CI, NO_COLOR, TERM, TEST_SAMPLE, FLEET_SEED, DSTACK_CLOUD, DISK_TOOLS },
  });
  const ended = once(child, 'exit');
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill('SIGKILL'));
  try {
    const shell = child.stdio[3] as Duplex;
    await Promise.race([once(shell, 'data'), ended]);
    if (child.exitCode !== null) throw new Error('the namespaces of the test machines ended at their start');
    writeFileSync(join(cgroup, 'cgroup.procs'), String(child.pid));
    for (const map of ['uid_map', 'gid_map']) writeFileSync(`/proc/${child.pid}/${map}`, '0 0 65536');
    shell.end('\n');
    await ended;
    return child.exitCode ?? 1;
  } finally {
    child.kill('SIGKILL');
    for (let attempt = 0; attempt < 100 && !removeCgroup(cgroup); attempt++) await delay(100);
  }
}
