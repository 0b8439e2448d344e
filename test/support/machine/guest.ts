import { createHash, randomBytes, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type IncomingMessage, request } from 'node:http';
import { tmpdir } from 'node:os';
import { basename, dirname, join, resolve } from 'node:path';
import { stringify } from 'smol-toml';
import { configDigestV2 } from '../../../src/attestation/launch/config-id.ts';
import { agentTrustFiles } from './agent-service.ts';
import { GATEWAY_URL } from './gateway.ts';
import { mrConfigDocument } from './guest/formats.ts';
import { GATEWAY_CERTIFICATE, type Launch, LAUNCH_FILE, TO_HOST, TUNNEL_KEY } from './guest/launch.ts';
import { type Host, newHost } from './host.ts';
import { type Additions, Machine, type MachineOptions } from './machine.ts';
import { OS_IMAGES, type OsImageName, type Shape, vmConfigs } from './os-images.ts';
import { VENDOR_SETTINGS, vendorFiles } from './vendors.ts';

const checkout = resolve(import.meta.dirname, '../../..');
/** The agent's API for the host. It is not on vsock, which a network namespace is not known to confine. */
const GUEST_API = '/run/guest-api.sock';

const sha256 = (data: Uint8Array | string): Buffer => createHash('sha256').update(data).digest();

/** What a host knows about a guest. A change takes effect at the next boot. */
export interface Deployment extends Shape {
  image: OsImageName;
  /** Without it, the first that the image has. */
  readonly platform?: Launch['platform'];
  /** The app epoch that the host pins. */
  appEpoch?: number | undefined;
  composeFile: string;
  /** Hex. */
  readonly appId: string;
  kmsUrls: readonly string[];
  userConfig: string;
  /** Sealed files by their name on the host. */
  sealed: Readonly<Record<string, Uint8Array>>;
  /** All of the host's files by name, where another program than the VMM has written them. */
  readonly sharedDisk?: Readonly<Record<string, Uint8Array>>;
}

/** A dstack guest on simulated hardware, with the agent of `npm run image -- --lean`, usually as a stand-in for upstream's. */
export class Guest extends Machine {
  readonly deployment: Deployment;
  /** Where it boots next. */
  host: Host;
  /** The version of MRCONFIGID that the host sets for an application with a pin. */
  pinVersion: 2 | 3 = 3;
  /** The host's `qemu_hotplug_off`. */
  hotplugOff = true;
  /** How often Google has changed the firmware that it boots next. */
  firmware = 0;
  readonly #files: string;
  readonly #vtpm = randomUUID();
  readonly #instanceSeed = randomBytes(20).toString('hex');

  constructor(
    name: string,
    deployment: Deployment,
    host = newHost('host-1'),
    more: Additions & Pick<MachineOptions, 'isUnnamed'> = {},
  ) {
    const files = mkdtempSync(join(tmpdir(), 'host-'));
    super({
      name,
      isUnnamed: more.isUnnamed === true,
      layers: [join(import.meta.dirname, 'guest/root')],
      mounts: {
        '/usr/bin/dstack-guest-agent': { source: join(checkout, 'build/image/bin/dstack-guest-agent') },
        '/usr/lib/dstack': { source: join(checkout, 'build/image/lib/dstack') },
        '/mnt/host-shared': { source: join(files, 'shared') },
        '/opt/test/checkout': { source: checkout },
        '/opt/test/node': { source: process.execPath },
        [dirname(LAUNCH_FILE)]: { source: join(files, 'launch') },
        '/dev/fuse': { source: '/dev/fuse' },
        ...more.mounts,
      },
      files: {
        ...vendorFiles(),
        '/etc/dstack/dstack.toml': stringify({
          default: { core: VENDOR_SETTINGS },
          'guest-api': { address: `unix:${GUEST_API}` },
        }),
        // The agent's `systemctl poweroff` only ends this systemd, and starts no unit that looks for hardware.
        '/etc/systemd/system/systemd-poweroff.service.d/guest.conf': '[Unit]\nSuccessAction=exit-force\n',
        '/etc/systemd/system/systemd-logind.service': '',
        ...more.files,
      },
      diskAt: '/mnt/disk',
      units: ['dstack-guest-agent.service', 'docker.service', 'app-compose.service'],
      account: 'root',
    });
    this.deployment = deployment;
    this.host = host;
    this.#files = files;
  }

  /** Hex. */
  get instanceId(): string {
    return sha256(Buffer.from(this.#instanceSeed + this.deployment.appId, 'hex')).toString('hex', 0, 20);
  }

  override async boot(): Promise<readonly string[]> {
    const { image: imageName, composeFile, appId, kmsUrls, userConfig, sealed, sharedDisk } = this.deployment;
    const image = OS_IMAGES[imageName];
    const platform = this.deployment.platform ?? image.platforms[0];
    const { written, measured } = vmConfigs(image, platform, this.deployment, this.host.qemu, this.hotplugOff);
    const { mrConfigId, document } = this.#configId(platform);
    const { release, agent, hash: imageHash, kernelImage } = image;
    const launch: Launch = {
      platform,
      release,
      agent,
      imageHash,
      kernelImage,
      measured,
      mrConfigId: mrConfigId.toString('hex'),
      host: this.host,
      vtpm: this.#vtpm,
      firmware: this.firmware,
    };
    const trust = agentTrustFiles(composeFile, dirname(LAUNCH_FILE));
    this.#write('launch', { [basename(LAUNCH_FILE)]: JSON.stringify(launch), ...trust });
    const fromVmm = {
      'app-compose.json': composeFile,
      '.sys-config.json': JSON.stringify({
        kms_urls: kmsUrls,
        gateway_urls: [GATEWAY_URL],
        vm_config: written,
        mr_config: document,
      }),
      '.instance_info': JSON.stringify({ app_id: appId, instance_id_seed: this.#instanceSeed }),
      '.user-config': userConfig,
      ...sealed,
    };
    this.#write('shared', sharedDisk ?? fromVmm);
    const failed = await super.boot();
    const resealed = this.#read(`${TO_HOST}/.sealed-env`);
    if (resealed !== '') this.deployment.sealed = { '.sealed-env': Buffer.from(resealed) };
    return failed;
  }

  /** What the boot flow reported to the host before it went on; empty if nothing. */
  bootError(): string {
    return this.#read(`${TO_HOST}/boot.error`);
  }

  /** Empty unless the guest has registered with the gateway since its boot. */
  tunnelKey(): string {
    return this.#read(TUNNEL_KEY);
  }

  /** Registers with the gateway again, as a real guest does every few minutes, and with a new certificate within ten days. */
  async register(certificate: 'cached' | 'renewed'): Promise<void> {
    if (certificate === 'renewed') rmSync(this.path(GATEWAY_CERTIFICATE));
    await this.run('test-program gateway-refresh');
  }

  /** Resolves when the agent has agreed to shut the machine down. */
  async askForShutdown(): Promise<void> {
    const sent = request({ socketPath: this.path(GUEST_API), path: '/api/Shutdown', method: 'POST', agent: false });
    const [response] = (await once(sent.end(), 'response')) as [IncomingMessage];
    if (response.resume().statusCode !== 200)
      throw new Error(`the agent answered Shutdown with ${response.statusCode}`);
  }

  /** The contents of the keys file that the boot flow wrote. */
  keysFile(): Record<string, unknown> {
    return JSON.parse(readFileSync(this.path('/dstack/.host-shared/.appkeys.json'), 'utf8')) as Record<string, unknown>;
  }

  /** MRCONFIGID, and the document of its version 3 (notes/attestation.md section 5.5). */
  #configId(platform: Launch['platform']): { readonly mrConfigId: Buffer; readonly document?: string } {
    const { composeFile, appId, appEpoch } = this.deployment;
    const of = (version: number, digest: Uint8Array) => ({
      mrConfigId: Buffer.concat([Buffer.of(version), digest], 48),
    });
    if (platform !== 'tdx') return { mrConfigId: Buffer.alloc(48) };
    const composeHash = sha256(composeFile);
    const { key_provider, key_provider_id: pin = '' } = JSON.parse(composeFile) as Record<string, string>;
    if (pin === '' && appEpoch === undefined) return of(1, composeHash);
    const ids = { appId: Buffer.from(appId, 'hex'), keyProviderId: Buffer.from(pin, 'hex') };
    const keyProvider = key_provider === 'local' ? 'local-sgx' : 'kms';
    if (this.pinVersion === 2) return of(2, configDigestV2({ composeHash, keyProvider, ...ids }));
    const instanceId = Buffer.from(this.instanceId, 'hex');
    const document = mrConfigDocument({ composeFile, appId: ids.appId, instanceId }, appEpoch);
    return { ...of(3, sha256(`dstack-mr-config-v3:\0${document}`)), document };
  }

  #read(file: string): string {
    return existsSync(this.path(file)) ? readFileSync(this.path(file), 'utf8') : '';
  }

  #write(name: string, files: Readonly<Record<string, string | Uint8Array>>): void {
    const folder = join(this.#files, name);
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(folder);
    for (const [file, content] of Object.entries(files)) writeFileSync(join(folder, file), content);
  }
}
