// One boot of a guest: upstream's real boot flow and agent on the simulated devices, and our agent beside them.
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { stringify } from 'smol-toml';
import { developmentBoot } from '../../../src/simulator/tdx/tdx-boot-log.ts';
import { type Sent, send } from '../http/exact-target.ts';
import { DSTACK } from '../kms-process.ts';
import { ccel } from '../native/fuse/firmware-log.ts';
import { newDirectory, type Process, program, programsDirectory, start, vsockShim, writeFiles } from './programs.ts';
import { rootsIn, vendorFiles } from './vendors.ts';

const CHECKOUT = resolve(import.meta.dirname, '../../..');
/** Where upstream's guests look for other roots than the vendors'. */
export const ANCHORS = '/run/dstack/attestation';
/** The same for our programs in a guest. */
export const TRUST = {
  insecure_allow_external_trust_anchors: true,
  collateral_file: `${ANCHORS}/collateral.json`,
  root_ca: rootsIn(ANCHORS),
} as const;
const SOCKETS = { upstream: '/run/upstream.sock', ours: '/run/ours.sock' } as const;

export type Platform = 'tdx' | 'sev-snp';
export type Agent = keyof typeof SOCKETS;

/** What the VMM has given to QEMU and written for the guest. */
export interface Launch {
  readonly platform: Platform;
  /** Hex. */
  readonly imageHash: string;
  readonly vmConfig: string;
  /** Empty without one. */
  readonly mrConfig: string;
  /** MRCONFIGID or HOST_DATA, hex. */
  readonly binding: string;
  readonly hasSecureTsc: boolean;
}

export interface KeysFile {
  readonly disk_crypt_key: string;
  readonly env_crypt_key: string;
  readonly sealed_env_key: string;
  readonly k256_key: string;
  readonly k256_signature: string;
  readonly ca_cert: string;
  readonly key_provider: {
    readonly Kms?: { readonly pubkey: string; readonly root_epoch?: number; readonly app_epoch?: number };
  };
}

function kernelFiles({ platform, imageHash, vmConfig, hasSecureTsc }: Launch): Record<string, string | Buffer> {
  const common = {
    'class/dmi/id/product_name': 'dstack\n',
    'devices/system/clocksource/clocksource0/current_clocksource': 'tsc\n',
    'bus/pci/devices/0000:00:00.0/vendor': '0x8086\n',
    'bus/pci/devices/0000:00:00.0/class': '0x060000\n',
  };
  if (platform === 'sev-snp') return { ...common, 'devices/system/cpu/sev/secure_tsc': `${Number(hasSecureTsc)}\n` };
  const { events } = developmentBoot(Buffer.from(imageHash, 'hex'), vmConfig);
  return { ...common, 'firmware/acpi/tables/data/CCEL': ccel(events) };
}

export class Guest {
  readonly launch: Launch;
  hasBooted = false;
  /** What the boot flow has printed. */
  log = '';
  readonly #directory = newDirectory('boot');
  readonly #hostApi: string;
  readonly #agents = new Map<Agent, Promise<unknown>>();
  #init: Process | undefined;
  #pid = '';

  /** @param hostApi the unix socket that stands for the VMM's vsock port */
  constructor(launch: Launch, hostApi: string) {
    this.launch = launch;
    this.#hostApi = hostApi;
  }

  /** Runs `dstack-util setup`. @param vm the VMM's directory of this machine */
  async boot(vm: string): Promise<void> {
    writeFiles(this.#directory, { 'launch.json': JSON.stringify(this.launch), 'dstack/.keep': '' });
    writeFiles(this.path('/sys'), kernelFiles(this.launch));
    writeFiles(this.path(ANCHORS), {
      ...vendorFiles(Date.now() / 1000),
      'roots.json': JSON.stringify(rootsIn(ANCHORS)),
    });
    const shown = [CHECKOUT, programsDirectory(), vsockShim(), dirname(this.#hostApi)];
    const powerOn = [join(import.meta.dirname, 'guest/power-on'), this.#directory, vm, process.execPath, ...shown];
    const init = (this.#init = start(['unshare', '--mount', '--pid', '--kill-child', ...powerOn]));
    this.#pid = await init.until(() => /^\d+$/m.exec(init.output())?.[0] ?? Promise.reject(new Error('no root yet')));
    const places = ['--work-dir', '/dstack', '--device', '/dev/vdb', '--mount-point', '/dstack/persistent'];
    const setup = this.start([program('dstack-util'), 'setup', ...places]);
    this.hasBooted = (await setup.ended) === 0;
    this.log = setup.output();
  }

  async powerOff(): Promise<void> {
    await this.#init?.kill();
  }

  /** Where the test finds a path below the guest's /run, /sys or /dstack. */
  path(path: string): string {
    return join(this.#directory, path);
  }

  start(command: readonly string[], variables: Readonly<Record<string, string>> = {}): Process {
    const all = { PATH: '/stubs:/usr/sbin:/usr/bin', LD_PRELOAD: vsockShim(), SHIM_VSOCK: this.#hostApi, ...variables };
    const environment = Object.entries(all).map((pair) => pair.join('='));
    return start([
      'nsenter',
      '-t',
      this.#pid,
      '--mount',
      '--pid',
      '--root',
      '--wd',
      'env',
      '-i',
      ...environment,
      ...command,
    ]);
  }

  /** Null unless the boot flow has accepted keys. */
  get keys(): KeysFile | null {
    const file = this.path('/dstack/.host-shared/.appkeys.json');
    return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as KeysFile) : null;
  }

  /** The root epoch and the app epoch of its keys. */
  get epochs(): readonly [number, number] | null {
    const kms = this.keys?.key_provider.Kms;
    return kms === undefined ? null : [kms.root_epoch ?? 0, kms.app_epoch ?? 0];
  }

  /** The names of the measured events, with their payloads as hex. */
  get events(): readonly (readonly [string, string])[] {
    const lines = readFileSync(this.path('/run/log/dstack/runtime_events.log'), 'utf8').trim().split('\n');
    const events = lines.map((line) => JSON.parse(line) as { event: string; payload: string });
    return events.map(({ event, payload }) => [event, Buffer.from(payload, 'base64').toString('hex')]);
  }

  /** Hex, from upstream's agent. */
  async evidence(): Promise<string> {
    return String((await this.call('upstream', '/Attest', { report_data: '1234' }))['attestation']);
  }

  get secrets(): unknown {
    return JSON.parse(readFileSync(this.path('/dstack/.host-shared/.decrypted-env.json'), 'utf8'));
  }

  /** Starts that agent at its first call. */
  async send(agent: Agent, target: string, message: object = {}): Promise<Sent> {
    await this.#agents.getOrInsertComputed(agent, () => this.#startAgent(agent));
    return this.#send(agent, target, message);
  }

  /** Rejects if the agent refuses. */
  async call(agent: Agent, target: string, message: object = {}): Promise<Record<string, unknown>> {
    const { status, text } = await this.send(agent, target, message);
    if (status !== 200) throw new Error(`${target} of the agent (${agent}): ${status} ${text}`);
    return JSON.parse(text) as Record<string, unknown>;
  }

  /** Starts upstream's agent. @returns what a program in the guest needs to find it */
  async agentVariables(): Promise<Record<string, string>> {
    await this.call('upstream', '/Version');
    return { DSTACK_AGENT_ADDRESS: `unix:${SOCKETS.upstream}` };
  }

  #send(agent: Agent, target: string, message: object): Promise<Sent> {
    const headers = { 'content-type': 'application/json' };
    return send({ socketPath: this.path(SOCKETS[agent]) }, target, JSON.stringify(message), headers);
  }

  /** Ours has the settings of its container. */
  async #startAgent(agent: Agent): Promise<void> {
    const listeners = { internal: { address: `unix:${SOCKETS[agent]}` }, external: { address: '127.0.0.1', port: 0 } };
    const core = { platform: 'agent', agent_socket: SOCKETS.upstream, ...TRUST };
    const [tappd, forHost] = ['tappd', 'guest-api'].map((name) =>
      agent === 'ours' ? { enabled: false } : { address: `unix:/run/${name}.sock` },
    );
    const settings = { ...listeners, 'internal-v0': tappd, 'guest-api': forHost };
    writeFiles(this.path('/run'), {
      [`${agent}.toml`]: stringify(agent === 'ours' ? { ...settings, default: { core } } : settings),
    });
    if (agent === 'ours') await this.agentVariables();
    const command = agent === 'ours' ? [...DSTACK, 'agent'] : [program('dstack-guest-agent')];
    await this.start([...command, '--config', `/run/${agent}.toml`]).until(() => this.#send(agent, '/Version', {}));
  }
}
