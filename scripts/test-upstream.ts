// `npm test -- upstream --peer <directory> [--record --protos <directory>] [<vitest's arguments>]`: runs
// test/upstream/programs with upstream's real programs, in private namespaces whose only network is loopback.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { TESTED_UPSTREAM_TAG } from '../src/lib/tested-upstream.ts';
import { fail, kernelLacks } from './machine/cache.ts';

const PROGRAMS = ['dstack-util', 'dstack-kms', 'dstack-guest-agent', 'dstack-verifier', 'dstack-vmm', 'supervisor'];
/** Programs, with their Debian packages. */
const NEEDED = { unshare: 'util-linux', nsenter: 'util-linux', ip: 'iproute2', cryptsetup: 'cryptsetup-bin' };
/** With its own process ids, a run that is killed leaves no process behind. */
const NAMESPACES = ['--net', '--mount', '--pid', '--kill-child', '--mount-proc'];
/** A guest that moves to a new root calls the KMS under a name that begins with its epoch. */
const PREPARE = `ip link set lo up && mount -t tmpfs tmpfs /mnt &&
  echo 127.0.0.1 localhost root-1.localhost >/mnt/hosts && mount --bind /mnt/hosts /etc/hosts && umount /mnt`;

const rest = process.argv.slice(2);

/** Removes the option from the arguments, whose rest is for vitest. */
function directoryOption(name: string): string | undefined {
  const at = rest.indexOf(name);
  const value = at === -1 ? undefined : rest.splice(at, 2)[1];
  return value && resolve(process.env['INIT_CWD'] ?? '', value);
}

const peer = directoryOption('--peer') ?? fail(`give --peer <directory> with ${PROGRAMS.join(', ')}`);
const protos = directoryOption('--protos');
const isRecording = rest.includes('--record');
if (isRecording && protos === undefined) fail("--record needs --protos <directory> with upstream's .proto files");

const absent = PROGRAMS.filter((name) => !existsSync(join(peer, name)));
if (absent.length > 0) fail(`${peer} lacks ${absent.join(', ')} of upstream dstack ${TESTED_UPSTREAM_TAG}`);
if (process.getuid?.() !== 0) fail('the suite upstream needs root');
const PATH = `${process.env['PATH']}:/usr/sbin`;
const missing = Object.entries(NEEDED)
  .filter(([program]) => !PATH.split(':').some((folder) => existsSync(join(folder, program))))
  .map(([, name]) => name);
if (missing.length > 0) fail(`install these packages first: ${[...new Set(missing)].join(' ')}`);
if (!existsSync('/dev/fuse')) kernelLacks('/dev/fuse');

// The verifier does not tell its version. Its verdicts are compared with the recorded ones.
for (const name of PROGRAMS.filter((one) => one !== 'dstack-verifier')) {
  const { stdout } = spawnSync('unshare', [...NAMESPACES, join(peer, name), '-V'], { encoding: 'utf8' });
  const version = /\d+\.\d+\.\d+\S*/.exec(stdout)?.[0];
  if (`v${version}` !== TESTED_UPSTREAM_TAG)
    fail(
      `${name} has the version ${version ?? 'unknown'}, but src/lib/tested-upstream.ts names ${TESTED_UPSTREAM_TAG}`,
    );
}

const env = {
  ...process.env,
  PATH,
  UPSTREAM_PROGRAMS: peer,
  UPSTREAM_PROTOS: protos ?? '',
  UPSTREAM_RECORD: isRecording ? '1' : '',
};
const filters = rest.filter((argument) => argument !== '--record');
const vitest = [process.execPath, 'node_modules/vitest/vitest.mjs', 'run', '--mode', 'upstream', ...filters];
const command = [...NAMESPACES, 'sh', '-c', `${PREPARE} && "$@"`, 'sh', ...vitest];
process.exit(spawnSync('unshare', command, { cwd: dirname(import.meta.dirname), stdio: 'inherit', env }).status ?? 1);
