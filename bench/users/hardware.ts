// Simulated machines of every platform, and the settings with which a service verifies them.
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { EvidenceSource } from '../../src/attestation/evidence/evidence-source.ts';
import { type DevelopmentPlatform, imageOf } from '../../src/cli/dev/platforms.ts';
import { certificatePem } from '../../src/lib/x509/pem.ts';
import { developmentGcpImage } from '../../src/simulator/gcp/gcp-image.ts';
import { createDevelopmentGcpTdx } from '../../src/simulator/gcp/gcp-tdx-platform.ts';
import { createDevelopmentNitro, developmentPcrs } from '../../src/simulator/nitro/nitro-platform.ts';
import { createDevelopmentNitroTpm } from '../../src/simulator/nitro/nitro-tpm-platform.ts';
import { DEVELOPMENT_ROOT_FILES, developmentRootFiles } from '../../src/simulator/roots.ts';
import { createDevelopmentSnp } from '../../src/simulator/snp/snp-platform.ts';
import { createDevelopmentTdxPki, type DevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentTdx } from '../../src/simulator/tdx/tdx-platform.ts';
import { createDevelopmentTpmPki } from '../../src/simulator/tpm/tpm-pki.ts';
import { platformOf } from '../fleet.ts';
import { type Pccs, startPccs } from '../pccs.ts';
import type { Draws } from './bench.ts';

export const PLATFORMS: Readonly<Record<DevelopmentPlatform, string>> = {
  tdx: 'TDX',
  'gcp-tdx': 'GCP',
  nitro: 'Nitro',
  'nitro-tpm': 'NitroTPM',
  'sev-snp': 'SEV-SNP',
};

/** The root key of the KMS that running applications name. */
export const KMS_ROOT = 'c5'.repeat(91);

export interface Machine {
  readonly attest: EvidenceSource['attest'];
  readonly emitEvent: EvidenceSource['emitEvent'];
  readonly vmConfig: string;
  /** These two are hex, as verified evidence has them. */
  readonly osImageHash: string;
  readonly composeHash: string;
}

/** The machines of one application, and their vendors' servers. */
export class Hardware {
  readonly seed: Uint8Array;
  readonly vendors: Pccs;
  readonly appId: Buffer;
  readonly #composeHash = Buffer.alloc(32, 0xc0);
  readonly #image = Buffer.alloc(32, 0x1a);
  readonly #intel: DevelopmentTdxPki;
  #made = 0;

  private constructor(seed: Uint8Array, vendors: Pccs) {
    this.seed = seed;
    this.vendors = vendors;
    this.appId = this.#composeHash.subarray(0, 20);
    this.#intel = createDevelopmentTdxPki(seed);
  }

  static async start(seed: Uint8Array): Promise<Hardware> {
    return new Hardware(seed, await startPccs(seed));
  }

  /** PEM, by file name. The vTPM's root names the vendors' server. */
  roots(): Readonly<Record<string, string>> {
    const { root } = createDevelopmentTpmPki(this.seed, { base: this.vendors.url });
    return { ...developmentRootFiles(this.seed), [DEVELOPMENT_ROOT_FILES.gcp_tpm]: certificatePem(root) };
  }

  /** The table `attestation` of a service. It writes the roots into `folder`. */
  settings(folder: string, isOurs: boolean): Record<string, unknown> {
    for (const [file, pem] of Object.entries(this.roots())) writeFileSync(join(folder, file), pem);
    const { url } = this.vendors;
    return {
      insecure_allow_external_trust_anchors: true,
      root_ca: Object.fromEntries(
        Object.entries(DEVELOPMENT_ROOT_FILES).map(([key, file]) => [key, join(folder, file)]),
      ),
      urls: { pccs: url, amd_kds: `${url}/vcek/v1` },
      ...(isOurs ? { certificate_hosts: [new URL(url).host] } : {}),
    };
  }

  /** On TDX, GCP and Nitro, each machine has keys and certificates of its own. */
  machine(platform: DevelopmentPlatform, state: 'booting' | 'running'): Machine {
    // Upstream's services of the compared commit read no later version of an image's document.
    const imageDocument = platform === 'tdx' || platform === 'sev-snp' ? 3 : undefined;
    const image = imageOf({ platform, image: this.#image, imageDocument });
    const vmConfig = JSON.stringify({
      cpu_count: 1,
      memory_size: 2 ** 31,
      ...image.vmConfig,
      os_image_hash: image.osImageHash,
    });
    const { attest, emitEvent } = this.#source(platform, state, vmConfig, Buffer.from(image.osImageHash, 'hex'));
    const composeHash = image.composeHash ?? this.#composeHash.toString('hex');
    return { attest, emitEvent, vmConfig, osImageHash: image.osImageHash, composeHash };
  }

  #source(platform: DevelopmentPlatform, state: string, vmConfig: string, imageHash: Buffer): EvidenceSource {
    const { seed, appId } = this;
    const keyProvider = state === 'running' ? ({ name: 'kms', id: KMS_ROOT } as const) : null;
    const app = { appId, composeHash: this.#composeHash, instanceId: randomBytes(20), keyProvider, storageFs: 'zfs' };
    const inputs = { seed, clock: (): number => Date.now() / 1000, app, vmConfig, imageHash };
    const onTdx = () => ({ ...inputs, pki: platformOf(this.#intel, randomBytes(32), this.#made++) });
    switch (platform) {
      case 'tdx':
        return createDevelopmentTdx(onTdx());
      case 'gcp-tdx':
        return createDevelopmentGcpTdx({
          ...onTdx(),
          ukiDigest: developmentGcpImage(this.#image).ukiDigest,
          attestationKey: generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey,
          publishedAt: this.vendors.url,
        });
      case 'nitro':
        return createDevelopmentNitro({
          ...inputs,
          appId,
          pcrs: developmentPcrs(this.#image),
          enclave: `${this.#made++}`,
        });
      case 'nitro-tpm':
        return createDevelopmentNitroTpm(inputs);
      case 'sev-snp':
        return createDevelopmentSnp(inputs);
    }
  }
}

/** Lets the application of a machine emit events. */
export async function withEvents(machine: Machine, count: number, draws: Draws): Promise<Machine> {
  for (let at = 0; at < count; at++) await machine.emitEvent?.(draws.name(), draws.bytes(draws.between(8, 96)));
  return machine;
}
