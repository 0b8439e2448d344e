import { type ChildProcessWithoutNullStreams, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { type Account, entering } from './enter.ts';

const SITE = '/run/site';
/** Where machines and their containers reach what a test listens on; so does every unused name below example.com. */
export const SITE_ADDRESS = '10.77.0.1';
/** Takes every push, and stands in for Docker Hub with the images of base-images.ts. */
export const REGISTRY = 'registry.example.com';

/** Files of a certificate for every name below example.com. Machines trust its CA; containers do not. */
export const SITE_TLS = { ca: `${SITE}/tls/ca.pem`, cert: `${SITE}/tls/cert.pem`, key: `${SITE}/tls/key.pem` } as const;

export interface MachineOptions {
  /** The machine is `<name>.example.com`. */
  readonly name: string;
  /** The name server gets no record for it. */
  readonly isUnnamed?: boolean;
  /** Texts by absolute path. One that begins with `#!` can be run. */
  readonly files?: Readonly<Record<string, string>>;
  /** Folders whose contents lie above Debian's root. */
  readonly layers?: readonly string[];
  /** Files and folders of the test by their place in the machine. */
  readonly mounts?: Readonly<Record<string, { readonly source: string; readonly writable?: boolean }>>;
  /** Where the data disk is mounted. */
  readonly diskAt: string;
  /** What the boot starts, and waits for. */
  readonly units: readonly string[];
  /** Who runs commands. */
  readonly account: Account;
}

export type Additions = Pick<MachineOptions, 'files' | 'mounts'>;

export interface Ended {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

let nextHost = 10;

/** Debian 13 with systemd and Docker. Only its data disk outlives a boot. */
export class Machine {
  readonly hostname: string;
  readonly address = `10.77.0.${nextHost++}`;
  readonly #options: MachineOptions;
  readonly #folder: string;
  #running: { readonly pid: number; readonly off: Promise<unknown> } | undefined;

  constructor(options: MachineOptions) {
    if (!existsSync(SITE)) throw new Error('machines run in private namespaces only: use npm test -- machine');
    this.#options = options;
    this.hostname = `${options.name}.example.com`;
    this.#folder = join(SITE, 'machines', options.name);
    mkdirSync(dirname(this.#folder), { recursive: true });
    mkdirSync(this.#folder);
    mkdirSync(join(this.#folder, 'disk'));
    if (options.isUnnamed !== true)
      writeFileSync(join(SITE, 'names', options.name), `${this.address} ${this.hostname}\n`);
  }

  /** Resolves when every unit has started or failed. @returns the units that failed */
  async boot(): Promise<readonly string[]> {
    const { name, layers = [], mounts = {}, diskAt } = this.#options;
    const folder = join(this.#folder, 'boot');
    this.#writeFiles(join(folder, 'files'));
    this.#connect();
    const bound = Object.entries({ ...mounts, [diskAt]: { source: join(this.#folder, 'disk'), writable: true } });
    const start =
      'mkdir "$1" && echo $$ >"$1/cgroup.procs" && shift && exec nsenter --net="$0" unshare -mpfiuC --kill-child bash "$@"';
    const child = spawn(
      'sh',
      ['-c', start, `/run/netns/${name}`, this.#cgroup(), join(import.meta.dirname, 'boot.sh'), folder, name]
        .concat([join(folder, 'files'), ...layers, join(SITE, 'root')].join(':'))
        .concat(bound.flatMap(([place, { source, writable }]) => [writable === true ? 'rw' : 'ro', source, place])),
      { stdio: ['ignore', 'ignore', 'pipe'], detached: true },
    );
    const said = text(child.stderr);
    const off = once(child, 'exit');
    while (this.#running === undefined) {
      await delay(50);
      if (child.exitCode !== null || child.signalCode !== null) throw new Error(`${name} did not boot: ${await said}`);
      const pid = Number(readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8'));
      if (pid > 0 && existsSync(`/proc/${pid}/root/run/systemd/notify`)) this.#running = { pid, off };
    }
    const failed = await this.run(
      'until [ -S /run/systemd/private ]; do sleep 0.1; done; systemctl start machine.target; systemctl --failed --plain --no-legend',
      'root',
    );
    return failed.match(/^\S+/gm) ?? [];
  }

  /** Stops the units in their order, and boots again. */
  async reboot(): Promise<readonly string[]> {
    await this.shutDown();
    return this.boot();
  }

  async shutDown(): Promise<void> {
    await this.attempt('systemctl --no-block start exit.target', 'root');
    await this.whenOff();
  }

  /** Like pulling the plug. The disk stays. */
  async powerOff(): Promise<void> {
    if (this.#running !== undefined && existsSync(`/proc/${this.#running.pid}`))
      process.kill(this.#running.pid, 'SIGKILL');
    await this.whenOff();
  }

  /** Ends the machine with its disk, and frees its name. */
  async stop(): Promise<void> {
    await this.powerOff();
    rmSync(this.#folder, { recursive: true, force: true });
    if (this.#options.isUnnamed !== true) rmSync(join(SITE, 'names', this.#options.name), { force: true });
  }

  /** Starts a line of bash in the account's home, as leader of a process group: `process.kill(-pid)` reaches it. */
  spawn(script: string, account = this.#options.account): ChildProcessWithoutNullStreams {
    return spawn('nsenter', entering(this.#pid(), account, ['bash', '--norc', '-c', script]), { detached: true });
  }

  async attempt(script: string, account?: Account): Promise<Ended> {
    const child = this.spawn(script, account);
    child.stdin.end();
    const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    return { status: child.exitCode, stdout, stderr };
  }

  /** @returns what the script prints, without the last line break; rejects when one of its commands fails */
  async run(script: string, account?: Account): Promise<string> {
    const { status, stdout, stderr } = await this.attempt(`set -eo pipefail\n${script}`, account);
    if (status !== 0) throw new Error(`${this.#options.name}: ${script}\nended with ${status}\n${stdout}${stderr}`);
    return stdout.trimEnd();
  }

  /** The path by which the test reaches a file or socket of the running machine. It must not lead through an absolute link. */
  path(inside: string): string {
    return join(`/proc/${this.#pid()}/root`, inside);
  }

  journal(...units: readonly string[]): Promise<string> {
    return this.run(
      `journalctl --sync; journalctl --output=cat ${units.map((unit) => `-u ${unit}`).join(' ')}`,
      'root',
    );
  }

  #pid(): number {
    if (this.#running === undefined) throw new Error(`${this.#options.name} is off`);
    return this.#running.pid;
  }

  #cgroup(): string {
    return join(SITE, 'cgroup', this.#options.name);
  }

  /** Waits until the machine has ended, and clears up after it. */
  async whenOff(): Promise<void> {
    if (this.#running === undefined) return;
    await this.#running.off;
    this.#running = undefined;
    execFileSync('ip', ['-batch', '-'], { input: `link delete ${this.#link()}\nnetns delete ${this.#options.name}\n` });
    execFileSync('find', [this.#cgroup(), '-type', 'd', '-delete']);
    rmSync(join(this.#folder, 'boot'), { recursive: true });
  }

  #link(): string {
    return `to-${this.address}`;
  }

  #connect(): void {
    const { name } = this.#options;
    const hardware = `02:00:0a:4d:00:${Number(this.address.split('.')[3]).toString(16).padStart(2, '0')}`;
    const outside = [
      `netns add ${name}`,
      `link add ${this.#link()} master site up type veth peer name eth0 address ${hardware} netns ${name}`,
    ];
    const inside = [
      'link set lo up',
      'link set eth0 up',
      `address add ${this.address}/24 dev eth0`,
      `route add default via ${SITE_ADDRESS}`,
    ];
    execFileSync('ip', ['-batch', '-'], { input: `${outside.join('\n')}\n` });
    execFileSync('nsenter', [`--net=/run/netns/${name}`, 'ip', '-batch', '-'], { input: `${inside.join('\n')}\n` });
  }

  #writeFiles(folder: string): void {
    const { name, files, units } = this.#options;
    const started = ['systemd-journald.service', 'dbus.socket', ...units].join(' ');
    const all = {
      '/etc/hostname': `${name}\n`,
      '/etc/hosts': `127.0.0.1 localhost ${name}\n::1 localhost\n`,
      '/etc/resolv.conf': `nameserver ${SITE_ADDRESS}\n`,
      '/etc/systemd/system/machine.target': `[Unit]\nWants=${started}\nAfter=${started}\n`,
      '/etc/systemd/journald.conf.d/machine.conf': '[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\n',
      '/etc/ssl/certs/ca-certificates.crt': readFileSync(SITE_TLS.ca, 'utf8'),
      '/etc/docker/daemon.json': JSON.stringify({
        'exec-opts': ['native.cgroupdriver=cgroupfs'],
        'registry-mirrors': [`https://${REGISTRY}`],
      }),
      ...files,
    };
    for (const [path, content] of Object.entries(all)) {
      mkdirSync(dirname(join(folder, path)), { recursive: true });
      writeFileSync(join(folder, path), content, { mode: content.startsWith('#!') ? 0o755 : 0o644 });
    }
  }
}
