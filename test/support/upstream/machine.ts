// One virtual machine under a real VMM of its own. A script stands in for QEMU, and the guest boots from what the VMM has
// written and has passed to it.
import { execFileSync } from 'node:child_process';
import { copyFileSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { type Sent, send } from '../http/exact-target.ts';
import { Guest, type Launch, type Platform } from './guest.ts';
import { OS_IMAGE, OS_IMAGE_HASH } from './os-image.ts';
import { newDirectory, type Process, program, start, vsockShim, writeFiles } from './programs.ts';
import type { CollateralUrls } from './vendors.ts';

const STUBS = join(import.meta.dirname, 'host');
/** The address with which the vsock shim shows every caller. */
const GUEST_CID = 3;

export const SHAPE = { vcpu: 2, memory: 2048, qemu: '9.2.1' } as const;

/** Fields of the VMM's `VmConfiguration`. */
export interface Deployment {
  readonly compose_file: string;
  readonly app_id: string;
  /** Hex. */
  readonly sealed_env?: string;
}

export interface BootOptions extends Partial<Omit<Deployment, 'app_id'>> {
  /** The app epoch that the host pins for this boot. */
  readonly pin?: number | undefined;
  readonly kmsUrl?: string;
  /** With `saved`, the host puts back the disk of `saveDisk`. */
  readonly disk?: 'fresh' | 'old' | 'saved';
}

export class Machine {
  readonly platform: Platform;
  readonly #directory = newDirectory('host');
  readonly #kmsUrl: string;
  readonly #vmm: Process;
  #id = '';
  #guest: Guest | undefined;

  constructor(platform: Platform, kmsUrl: string, { pccs }: CollateralUrls) {
    this.platform = platform;
    this.#kmsUrl = kmsUrl;
    const at = (name: string): string => join(this.#directory, name);
    const settings = {
      address: `unix:${at('vmm.sock')}`,
      kms_url: kmsUrl,
      run_path: at('vms'),
      image: { path: at('images') },
      cvm: {
        platform: platform === 'tdx' ? 'tdx' : 'amd-sev-snp',
        qemu_path: join(STUBS, 'qemu'),
        qemu_version: SHAPE.qemu,
        kms_urls: [kmsUrl],
        gateway_urls: [],
        pccs_url: pccs,
        cid_start: GUEST_CID,
        auto_restart: { enabled: false },
      },
      netd: { socket: at('netd.sock') },
      supervisor: { exe: program('supervisor') },
      key_provider: { enabled: false },
    };
    writeFiles(this.#directory, { 'vmm.toml': stringify(settings), 'vsock/.keep': '', 'run/.keep': '' });
    writeFiles(at('images/os'), { ...OS_IMAGE, 'digest.txt': OS_IMAGE_HASH });
    const env = {
      PATH: `${STUBS}:/usr/bin`,
      HOME: this.#directory,
      XDG_RUNTIME_DIR: at('run'),
      LD_PRELOAD: vsockShim(),
      SHIM_LISTEN: at('vsock'),
      SHIM_VSOCK: at('vsock/none'),
    };
    // The supervisor and QEMU end with the namespace.
    const command = ['unshare', '--pid', '--kill-child', '--mount-proc', program('dstack-vmm'), '--config', 'vmm.toml'];
    this.#vmm = start(command, { cwd: this.#directory, env });
  }

  /** The VMM's directory of this machine. */
  path(name = ''): string {
    return join(this.#directory, 'vms', this.#id, name);
  }

  /** Calls the VMM. */
  send(method: string, message: object): Promise<Sent> {
    const socketPath = join(this.#directory, 'vmm.sock');
    return this.#vmm.until(() => send({ socketPath }, `/prpc/${method}?json`, JSON.stringify(message)));
  }

  async create(deployment: Deployment): Promise<this> {
    const { vcpu, memory } = SHAPE;
    const machine = { name: 'test', image: 'os', vcpu, memory, disk_size: 1, stopped: true };
    this.#id = String((await this.#call('CreateVm', { ...machine, ...deployment }))['id']);
    return this;
  }

  /** Stops the machine, changes it and starts it. The guest says whether its boot has failed. */
  async tryBoot({ pin, kmsUrl = this.#kmsUrl, disk = 'old', ...files }: BootOptions = {}): Promise<Guest> {
    const id = this.#id;
    if (this.#guest !== undefined) {
      await this.#guest.powerOff();
      await this.#call('StopVm', { id });
    }
    for (const name of ['qemu-arguments', ...(disk === 'fresh' ? ['hda.img'] : [])])
      rmSync(this.path(name), { force: true });
    if (disk === 'saved') copyFileSync(this.path('saved.img'), this.path('hda.img'));
    const changes = { ...files, update_app_epoch: true, app_epoch: pin, update_kms_urls: true, kms_urls: [kmsUrl] };
    await this.#call('UpdateVm', { id, ...changes });
    await this.#call('StartVm', { id });
    const qemu = await this.#vmm.until(() => readFileSync(this.path('qemu-arguments'), 'utf8'));
    this.#guest = new Guest(this.#launch(qemu), join(this.#directory, 'vsock/2:10000'));
    await this.#guest.boot(this.path());
    return this.#guest;
  }

  /** Rejects if the boot fails. */
  async boot(options: BootOptions = {}): Promise<Guest> {
    const guest = await this.tryBoot(options);
    if (!guest.hasBooted) throw new Error(`the boot has failed:\n${guest.log}`);
    return guest;
  }

  /** What the guest has last reported to the VMM as its error. */
  async bootError(): Promise<string> {
    const { info } = await this.#call('GetInfo', { id: this.#id });
    return (info as { boot_error: string }).boot_error;
  }

  saveDisk(): void {
    copyFileSync(this.path('hda.img'), this.path('saved.img'));
  }

  /** Changes when the disk is formatted. */
  get diskId(): string {
    return execFileSync('cryptsetup', ['luksUUID', this.path('hda.img')], { encoding: 'utf8' });
  }

  #launch(qemu: string): Launch {
    const text = readFileSync(this.path('shared/.sys-config.json'), 'utf8');
    const { vm_config: vmConfig, mr_config: mrConfig = '' } = JSON.parse(text) as {
      vm_config: string;
      mr_config?: string;
    };
    const [, base64 = ''] = /(?:"mrconfigid":"|host-data=)([\w+/=]+)/.exec(qemu) ?? [];
    return {
      platform: this.platform,
      imageHash: OS_IMAGE_HASH,
      vmConfig,
      mrConfig,
      binding: Buffer.from(base64, 'base64').toString('hex'),
      hasSecureTsc: qemu.includes('secure-tsc=on'),
    };
  }

  async #call(method: string, message: object): Promise<Record<string, unknown>> {
    const { status, text } = await this.send(method, message);
    if (status !== 200) throw new Error(`${method} of the VMM: ${status} ${text}`);
    return JSON.parse(text || '{}') as Record<string, unknown>;
  }
}
