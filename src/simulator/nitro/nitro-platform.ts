import { createHash } from 'node:crypto';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import { sha384 } from '../../attestation/launch/sha384.ts';
import { attestationOf } from '../../attester/device-source.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { createDevelopmentNsm, type DevelopmentNsmOptions } from './development-nsm.ts';
import { seededBytes } from '../seeded-keys.ts';
import { appIdEvents } from '../../attester/nsm-device.ts';

export interface DevelopmentNitroOptions extends Pick<
  DevelopmentNsmOptions,
  'seed' | 'clock' | 'enclave' | 'indefiniteMaps'
> {
  /**
   * PCR0 and following, 48 bytes each, at most 16. Of the rest, PCR4 measures the parent instance and the others are zero.
   * All-zero PCR0 to PCR2 make a debug enclave.
   */
  readonly pcrs: readonly Uint8Array[];
  /** 20 bytes; null for an enclave without application id. */
  readonly appId: Uint8Array | null;
}

/** A Nitro Enclave whose documents are signed by the development PKI of its seed. */
export interface DevelopmentNitro extends EvidenceSource {
  readonly variant: 'dstack-nitro-enclave';
  readonly development: true;
  readonly nsmDocument: NonNullable<EvidenceSource['nsmDocument']>;
  /** Development root CA, DER. */
  readonly root: Uint8Array;
}

const PCR_COUNT = 16;
const PCR_LENGTH = 48;

/** PCR0 to PCR2 of a development enclave of one image (32 bytes), 48 bytes each. */
export function developmentPcrs(imageHash: Uint8Array): [Uint8Array, Uint8Array, Uint8Array] {
  const pcr = (index: number): Uint8Array =>
    sha384(Buffer.from(`dstack-node development PCR${index} of image `), imageHash);
  return [pcr(0), pcr(1), pcr(2)];
}

/** @throws TypeError for a seed, PCR or application id of the wrong length. */
export function createDevelopmentNitro(options: DevelopmentNitroOptions): DevelopmentNitro {
  const moduleId = developmentModuleId(options.seed);
  const pcrs = allPcrs(options.pcrs, moduleId.replace(/-enc.*/, ''));
  const nsm = createDevelopmentNsm({ ...options, platform: 'nitro-enclave', pcrs: new Map(pcrs.entries()), moduleId });
  const runtimeEvents = appIdEvents(options.appId);
  const config = JSON.stringify({ os_image_hash: imageHashOf(pcrs).toString('hex') });
  return {
    variant: 'dstack-nitro-enclave',
    development: true,
    root: nsm.root,
    nsmDocument: nsm.document,
    emitEvent: null,
    async attest(reportData, { signal, nonce = null } = {}) {
      if (reportData.length !== 64) throw new TypeError('reportData must be 64 bytes');
      const nsmQuote = await nsm.document({ userData: reportData, nonce, publicKey: null }, { signal });
      return attestationOf({ kind: 'nitro-enclave', nsmQuote }, reportData, runtimeEvents, config);
    },
  };
}

/** Has the form of AWS's module ids: instance id, dash, enclave id. */
function developmentModuleId(seed: Uint8Array): string {
  const id = hex(seededBytes(seed, 'nsm-module-id', 17));
  return `i-${id.slice(0, 17)}-enc${id.slice(17, 33)}`;
}

function allPcrs(given: readonly Uint8Array[], instanceId: string): readonly Uint8Array[] {
  if (given.length > PCR_COUNT) throw new TypeError(`pcrs must be at most ${PCR_COUNT}`);
  const parent = sha384(new Uint8Array(PCR_LENGTH), Buffer.from(instanceId));
  return Array.from({ length: PCR_COUNT }, (_, index) => {
    const pcr = given[index] ?? (index === 4 ? parent : new Uint8Array(PCR_LENGTH));
    if (pcr.length !== PCR_LENGTH) throw new TypeError(`pcrs[${index}] must be ${PCR_LENGTH} bytes`);
    return pcr;
  });
}

/** SHA256(PCR0 ‖ PCR1 ‖ PCR2), or zeros when all three are zero (notes/attestation.md section 1.10). */
function imageHashOf(pcrs: readonly Uint8Array[]): Buffer {
  const boot = Buffer.concat(pcrs.slice(0, 3));
  return boot.every((byte) => byte === 0) ? Buffer.alloc(32) : createHash('sha256').update(boot).digest();
}
