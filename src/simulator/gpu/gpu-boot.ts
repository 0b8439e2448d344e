import { sha256 } from '../../lib/crypto/sha256.js';
import { hex } from '../../lib/encoding/hex.js';
import { parseCertificate } from '../../lib/x509/certificate.js';
import type { DevelopmentChain } from './gpu-pki.js';
import { DEVELOPMENT_DRIVER, DEVELOPMENT_VBIOS } from './gpu-report.js';

/** The result of attesting GPUs at boot (notes/gpu-evidence.md sections 1.3 and 1.4). */
export interface GpuBoot {
  /** As `nvattest` writes it, with the claims that verifiers read. */
  readonly record: Uint8Array;
  /** Payload of the event `gpu-attestation`. */
  readonly event: Uint8Array;
}

export function gpuBoot(gpus: readonly DevelopmentChain[]): GpuBoot {
  const claims = gpus.map(({ certificates: [leaf = new Uint8Array()] }) => ({
    measres: 'success',
    secboot: true,
    dbgstat: 'disabled',
    ueid: BigInt(`0x${hex(parseCertificate(leaf).serial)}`).toString(),
    'x-nvidia-device-type': 'gpu',
    'x-nvidia-gpu-driver-version': DEVELOPMENT_DRIVER,
    'x-nvidia-gpu-vbios-version': DEVELOPMENT_VBIOS,
  }));
  const record = Buffer.from(`${JSON.stringify({ claims, detached_eat: [], result_code: 0, result_message: 'Ok' })}\n`);
  const state = { version: 2, provider: 'nvidia', devices: gpus.length, cc_mode: 'on', devtools: false };
  return { record, event: Buffer.from(JSON.stringify({ ...state, evidence_sha256: hex(sha256(record)) })) };
}
