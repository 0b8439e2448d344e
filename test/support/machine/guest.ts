import { createHash, randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join, resolve } from 'node:path';
import { stringify } from 'smol-toml';
import { configDigestV2 } from '../../../src/attestation/launch/config-id.js';
import { type Launch, LAUNCH_FILE } from './guest/launch.js';
import { Machine } from './machine.js';
import { OS_IMAGES, type OsImageName, type Shape, vmConfigs } from './os-images.js';
import { VENDOR_SETTINGS, vendorFiles } from './vendors.js';

const checkout = resolve(import.meta.dirname, '../../..');

/** What a host knows about a guest. A change takes effect at the next boot. */
export interface Deployment extends Shape {
  image: OsImageName;
  composeFile: string;
  /** Hex. */
  readonly appId: string;
  kmsUrls: readonly string[];
  userConfig: string;
  /** Sealed files by their name on the host. */
  sealed: Readonly<Record<string, Uint8Array>>;
}

/** A dstack guest on simulated hardware, with the agent of `npm run image -- --lean`. */
export class Guest extends Machine {
  readonly deployment: Deployment;
  readonly #host: string;
  readonly #instanceSeed = randomBytes(20).toString('hex');

  constructor(name: string, deployment: Deployment) {
    const host = mkdtempSync(join(tmpdir(), 'host-'));
    super({
      name,
      layers: [join(import.meta.dirname, 'guest/root')],
      mounts: {
        '/usr/bin/dstack-guest-agent': { source: join(checkout, 'build/image/bin/dstack-guest-agent') },
        '/usr/lib/dstack': { source: join(checkout, 'build/image/lib/dstack') },
        '/mnt/host-shared': { source: join(host, 'shared') },
        '/opt/test/checkout': { source: checkout },
        '/opt/test/node': { source: process.execPath },
        [dirname(LAUNCH_FILE)]: { source: join(host, 'launch') },
        '/dev/fuse': { source: '/dev/fuse' },
      },
      files: {
        ...vendorFiles(),
        // A network namespace is not known to confine vsock.
        '/etc/dstack/dstack.toml': stringify({ default: { core: VENDOR_SETTINGS }, 'guest-api': { enabled: false } }),
      },
      diskAt: '/mnt/disk',
      units: ['dstack-guest-agent.service', 'docker.service', 'app-compose.service'],
      account: 'root',
    });
    this.deployment = deployment;
    this.#host = host;
  }

  override boot(): Promise<readonly string[]> {
    const { image: imageName, composeFile, appId, kmsUrls, userConfig, sealed } = this.deployment;
    const image = OS_IMAGES[imageName];
    const { written, measured } = vmConfigs(image, this.deployment);
    const mrConfigId = image.platform === 'tdx' ? configId(this.deployment) : Buffer.alloc(48);
    const { platform, release, hash: imageHash } = image;
    const launch: Launch = { platform, release, imageHash, measured, mrConfigId: mrConfigId.toString('hex') };
    this.#write('launch', { [basename(LAUNCH_FILE)]: JSON.stringify(launch) });
    this.#write('shared', {
      'app-compose.json': composeFile,
      '.sys-config.json': JSON.stringify({ kms_urls: kmsUrls, gateway_urls: [], vm_config: written }),
      '.instance_info': JSON.stringify({ app_id: appId, instance_id_seed: this.#instanceSeed }),
      '.user-config': userConfig,
      ...sealed,
    });
    return super.boot();
  }

  /** The contents of the keys file that the boot flow wrote. */
  keysFile(): Record<string, unknown> {
    return JSON.parse(readFileSync(this.path('/dstack/.host-shared/.appkeys.json'), 'utf8')) as Record<string, unknown>;
  }

  #write(name: string, files: Readonly<Record<string, string | Uint8Array>>): void {
    const folder = join(this.#host, name);
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(folder);
    for (const [file, content] of Object.entries(files)) writeFileSync(join(folder, file), content);
  }
}

/** MRCONFIGID, of version 2 for an application that pins its KMS and else of version 1 (spec/attestation.md section 5.5). */
function configId({ composeFile, appId }: Deployment): Buffer {
  const composeHash = createHash('sha256').update(composeFile).digest();
  const { key_provider_id: pin } = JSON.parse(composeFile) as { key_provider_id?: string };
  if (!pin) return Buffer.concat([Buffer.of(1), composeHash], 48);
  const ids = { appId: Buffer.from(appId, 'hex'), keyProviderId: Buffer.from(pin, 'hex') };
  return Buffer.concat([Buffer.of(2), configDigestV2({ composeHash, keyProvider: 'kms', ...ids })], 48);
}
