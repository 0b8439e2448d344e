import { once } from 'node:events';
import { cpSync, mkdtempSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { callAgent, IMAGE_SOCKET } from '../agent-service.ts';
import { Guest } from '../guest.ts';
import type { Host } from '../host.ts';
import type { OsImageName } from '../os-images.ts';
import { type Attachment, firewallTable, type Rule } from './firewall.ts';
import { kmsIn, kmsTrustFiles, settingOf } from './trust.ts';

const LOAD_FIREWALL = 'iptables-restore /opt/test/firewall/table';
const LISTEN_MS = 90_000;

interface Container {
  readonly Name: string;
  readonly RestartCount: number;
  readonly State: { readonly Running: boolean; readonly ExitCode: number };
  readonly HostConfig: { readonly PortBindings: Record<string, { HostIp: string; HostPort: string }[]> | null };
}

export interface Placement extends Attachment {
  readonly zone: string;
}

interface InstanceOptions {
  readonly image: OsImageName;
  readonly sharedDisk: Readonly<Record<string, Buffer>>;
  readonly placement: Placement;
  readonly host: Host;
  /** More texts of the guest by absolute path. */
  readonly files: Readonly<Record<string, string>>;
  readonly isUnnamed: boolean;
}

/** One confidential VM of Google's. Its shared disk is fixed when it is created. */
export class Instance {
  readonly name: string;
  readonly guest: Guest;
  placement: Placement;
  isRunning = false;
  /** Of the last boot; empty if that went well. */
  bootError = '';
  readonly #composeFile: string;
  readonly #firewall = mkdtempSync(join(tmpdir(), 'firewall-'));
  #table = '';

  constructor(name: string, { image, sharedDisk, placement, host, files, isUnnamed }: InstanceOptions) {
    this.name = name;
    this.placement = placement;
    const composeFile = String(sharedDisk['app-compose.json']);
    const appId = (JSON.parse(String(sharedDisk['.instance_info'])) as { app_id: string }).app_id;
    this.#composeFile = (JSON.parse(composeFile) as { docker_compose_file: string }).docker_compose_file;
    const deployment = { image, vcpu: 4, memory: 16_384, composeFile, appId, kmsUrls: [], userConfig: '', sealed: {} };
    this.guest = new Guest(name, { ...deployment, platform: 'gcp-tdx', sharedDisk }, host, {
      isUnnamed,
      mounts: { '/opt/test/firewall': { source: this.#firewall } },
      files: {
        ...files,
        ...kmsTrustFiles(this.#composeFile),
        '/etc/systemd/system/hardware.service.d/firewall.conf': `[Service]\nExecStartPre=/usr/sbin/${LOAD_FIREWALL}\n`,
      },
    });
  }

  async setRules(rules: readonly Rule[]): Promise<void> {
    const table = firewallTable(rules);
    if (table === this.#table) return;
    this.#table = table;
    writeFileSync(join(this.#firewall, 'table'), table);
    if (this.isRunning) await this.guest.run(LOAD_FIREWALL);
  }

  /** Resolves when the containers listen, or the boot has failed. @returns `bootError` */
  async boot(firmware: number): Promise<string> {
    this.guest.firmware = firmware;
    const failed = await this.guest.boot();
    this.isRunning = true;
    this.bootError = failed.length > 0 ? await this.guest.journal(...failed) : await this.#containersListen();
    return this.bootError;
  }

  async turnOff(how: 'shutDown' | 'powerOff'): Promise<void> {
    if (!this.isRunning) return;
    this.isRunning = false;
    await this.guest[how]();
  }

  /** Hex. */
  async getKey(path: string): Promise<string> {
    return String((await callAgent(this.guest, IMAGE_SOCKET, 'GetKey', { path }))['key']);
  }

  /** What stands for its serial console. */
  console(): Promise<string> {
    return this.guest.journal('dstack-prepare', 'app-compose');
  }

  /** What all containers have printed since they were created. */
  log(): Promise<string> {
    return this.guest.run('docker ps --all --quiet | xargs -rn1 docker logs 2>&1');
  }

  /** Copies the key directory of its KMS into a folder of the test. */
  async copyKeys(folder: string): Promise<void> {
    const kms = kmsIn(this.#composeFile);
    if (kms === undefined) throw new Error(`${this.guest.hostname} runs no KMS`);
    const container = `$(docker ps --all --quiet --filter label=com.docker.compose.service=${kms.service})`;
    const directory = String(settingOf(kms.toml, 'core.cert_dir'));
    await this.guest.run(`rm -rf /tmp/keys && docker cp --quiet ${container}:${directory} /tmp/keys`);
    cpSync(this.guest.path('/tmp/keys'), folder, { recursive: true });
  }

  /** One port of each container is enough: the admin port of a KMS opens only when that has its keys. */
  async #containersListen(): Promise<string> {
    for (const deadline = Date.now() + LISTEN_MS; ; await delay(300)) {
      const listed = await this.guest.run('docker ps --all --quiet | xargs -r docker inspect');
      const containers = JSON.parse(listed || '[]') as Container[];
      const ended = containers.find(({ State, RestartCount }) => State.ExitCode !== 0 || RestartCount > 0);
      if (ended !== undefined) return `the container ${ended.Name} has ended:\n${await this.log()}`;
      const answers = await Promise.all(containers.map((container) => this.#listens(container)));
      if (answers.every(Boolean)) return '';
      if (Date.now() > deadline) return `a container listens on none of its ports:\n${await this.log()}`;
    }
  }

  async #listens({ HostConfig, State }: Container): Promise<boolean> {
    const bindings = Object.values(HostConfig.PortBindings ?? {}).flat();
    const published = bindings.filter(({ HostIp, HostPort }) => HostPort !== '' && !HostIp.startsWith('127.'));
    for (const { HostPort } of published) {
      const socket = connect(Number(HostPort), this.guest.address);
      const isOpen = await once(socket, 'connect').then(Boolean, () => false);
      socket.destroy();
      if (isOpen) return true;
    }
    return published.length === 0 || !State.Running;
  }
}
