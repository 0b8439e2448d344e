import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { fixtureFile } from '../../agent-fixture.ts';
import { AGENT_UNITS } from './agent-units.ts';

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));
const HOST_SHARED = 'dstack/.host-shared';

/** Stands for Docker: what matters is when it may start. */
const DOCKER = `[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c true
[Install]
WantedBy=multi-user.target
`;

/** A container as Docker makes it: the file of the socket is bound into a file system of its own when it starts. */
const APPLICATION = `[Unit]
Requires=docker.service
After=docker.service
[Service]
TemporaryFileSystem=/run
BindPaths=/run/dstack.sock:/application/dstack.sock
ExecStart=/bin/sh -c 'exec sleep infinity'
`;

/** A running machine with the units of the existing image, and in it the agent as `npm run image` makes it. */
export interface GuestImage {
  /** Output of systemctl; rejects when it fails. */
  systemctl(...args: readonly string[]): Promise<string>;
  /** One property of the agent's service. */
  agent(property: string): Promise<string>;
  /** Sends a signal to the main process of the agent. */
  kill(signal: string): Promise<void>;
  /** Adds a unit file, or a part of one, and has systemd read it. */
  writeUnit(name: string, text: string): Promise<void>;
  journal(): Promise<string>;
  /** Path, for this process, of the socket as the application sees it. */
  applicationSocket(): Promise<string>;
  powerOff(): Promise<void>;
}

/**
 * Why no such machine can run here; null when it can.
 * @throws Error with that reason where REQUIRE_DEVICES=1
 */
export function obstacle(): string | null {
  const reason = missingPart();
  if (reason !== null && process.env['REQUIRE_DEVICES'] === '1') throw new Error(reason);
  return reason;
}

function missingPart(): string | null {
  if (spawnSync('unshare', ['--mount', '--pid', '--fork', 'true']).status !== 0) return 'namespaces need root';
  return existsSync('/lib/systemd/systemd') ? null : 'systemd is not installed';
}

/** @param files text by path, beside those of the image */
export async function bootGuestImage(files: Readonly<Record<string, string>>): Promise<GuestImage> {
  const folder = mkdtempSync(join(tmpdir(), 'guest-image-'));
  const root = join(folder, 'root');
  mkdirSync(root);
  writeImage(join(folder, 'files'), files);
  const script = fileURLToPath(new URL('boot.sh', import.meta.url));
  const unshared = ['--mount', '--pid', '--fork', '--kill-child', '--uts', '--ipc', '--net', '--cgroup'];
  const agent = join(folder, 'agent');
  await promisify(execFile)(process.execPath, [join(ROOT, 'scripts/image.mjs'), agent]);
  const machine = spawn('unshare', [...unshared, 'bash', script, join(folder, 'files'), root, agent], {
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  const off = once(machine, 'exit');
  const pid = await firstProcess(machine);
  const inside = async (...command: readonly string[]): Promise<string> => {
    const entered = ['--target', String(pid), '--mount', '--pid', '--root', '--wd', ...command];
    return (await promisify(execFile)('nsenter', entered, { maxBuffer: 64 * 1024 * 1024 })).stdout;
  };
  const property = async (unit: string, name: string): Promise<string> =>
    (await inside('systemctl', 'show', unit, '--value', '--property', name)).trim();
  return {
    systemctl: (...args) => inside('systemctl', ...args),
    agent: (name) => property('dstack-guest-agent.service', name),
    kill: async (signal) =>
      void (await inside('systemctl', 'kill', '--kill-who=main', `--signal=${signal}`, 'dstack-guest-agent.service')),
    async writeUnit(name, text) {
      const path = join(`/proc/${pid}/root/etc/systemd/system`, name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, text);
      await inside('systemctl', 'daemon-reload');
    },
    journal: () => inside('journalctl', '--no-pager', '--output=cat', '--unit=dstack-guest-agent.service'),
    applicationSocket: async () =>
      `/proc/${pid}/root/proc/${await property('application.service', 'MainPID')}/root/application/dstack.sock`,
    async powerOff() {
      process.kill(pid, 'SIGKILL');
      await off;
      rmSync(folder, { recursive: true, force: true });
    },
  };
}

/** Id, for this process, of the machine's process 1, once that takes commands. */
async function firstProcess(machine: ChildProcess): Promise<number> {
  while (machine.exitCode === null) {
    const found = await promisify(execFile)('pgrep', ['--parent', String(machine.pid)]).catch(() => ({ stdout: '' }));
    const pid = Number(found.stdout);
    if (pid > 0 && existsSync(`/proc/${pid}/root/run/systemd/private`)) return pid;
    await delay(50);
  }
  throw new Error('the machine did not start');
}

function writeImage(folder: string, files: Readonly<Record<string, string>>): void {
  const units = join(folder, 'etc/systemd/system');
  mkdirSync(units, { recursive: true });
  const all = {
    ...AGENT_UNITS,
    'etc/systemd/system/docker.service': DOCKER,
    'etc/systemd/system/application.service': APPLICATION,
    [`${HOST_SHARED}/.appkeys.json`]: fixtureFile('appkeys.json').toString(),
    [`${HOST_SHARED}/app-compose.json`]: '{"manifest_version":2,"name":"test-app","runner":"docker-compose"}',
    [`${HOST_SHARED}/.sys-config.json`]: fixtureFile('sys-config.json').toString(),
    // As the boot flow writes it.
    'dstack/agent.json': JSON.stringify({ default: { core: { data_disks: ['/'] } } }),
    'block-on-signal.mjs': readFileSync(new URL('block-on-signal.mjs', import.meta.url), 'utf8'),
    ...files,
  };
  for (const [path, text] of Object.entries(all)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  mkdirSync(join(folder, 'bin'));
  symlinkSync('/usr/bin/dash', join(folder, 'bin/sh'));
  symlinkSync('/opt/agent/bin/dstack-guest-agent', join(folder, 'bin/dstack-guest-agent'));
  for (const [unit, target] of [
    ['dstack-guest-agent.service', 'multi-user.target.wants'],
    ['dstack-guest-agent.socket', 'sockets.target.wants'],
    ['docker.service', 'multi-user.target.wants'],
    ['application.service', 'multi-user.target.wants'],
  ] as const) {
    mkdirSync(join(units, target), { recursive: true });
    symlinkSync(`../${unit}`, join(units, target, unit));
  }
}
