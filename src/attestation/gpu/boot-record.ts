import { equalBytes } from '../../lib/encoding/bytes.ts';
import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { GpuEvidence } from '../evidence/gpu-source.ts';
import { assertProtected, type GpuBootEvent, weakStates } from './boot-event.ts';
import { MAX_DEVICES } from './evidence.ts';

/** One GPU in a boot record. No GPU signed this. */
export interface GpuAtBoot {
  /** As `DeviceClaims.ueid`. */
  readonly ueid: string;
  readonly driverVersion: string;
  readonly vbiosVersion: string;
}

/** Bytes. The record of 8 GPUs has about 60 000, and twice as many in protected-PCIe mode. */
export const MAX_BOOT_RECORD = 1 << 20;
/** Bytes of one that is sent to a KMS. */
export const MAX_SENT_BOOT_RECORD = 256 * 1024;

/**
 * Checks a boot record against the event that the machine measured, and reads it.
 * @throws VerificationError GPU_BOOT_RECORD_MISMATCH, GPU_BOOT_RECORD_MALFORMED
 * @throws AppraisalError GPU_NOT_PROTECTED
 */
export function readBootRecord(record: Uint8Array, event: GpuBootEvent): readonly GpuAtBoot[] {
  if (!equalBytes(sha256(record), event.recordHash))
    throw new VerificationError(
      'GPU_BOOT_RECORD_MISMATCH',
      'the boot record of the GPUs is not the one that this machine measured',
    );
  const gpus = parseBootRecord(record, event.ccMode);
  if (gpus.length !== event.devices) throw malformed(`${gpus.length} GPUs, but ${event.devices} were measured`);
  return gpus;
}

/**
 * Reads `nvidia-nvattest-boottime-json-v1` (notes/gpu-evidence.md section 1.3).
 * @throws VerificationError GPU_BOOT_RECORD_MALFORMED
 * @throws AppraisalError GPU_NOT_PROTECTED
 */
export function parseBootRecord(record: Uint8Array, ccMode: GpuBootEvent['ccMode']): readonly GpuAtBoot[] {
  const fields = fieldsOf(record);
  const output = ccMode === 'on' ? fields : fieldsOf(fields.hex('gpu_output', null));
  return output.objects('claims', MAX_DEVICES).map((claims) => {
    if (claims.string('x-nvidia-device-type') !== 'gpu') throw claims.refusal('x-nvidia-device-type', 'is not gpu');
    if (claims.string('measres') !== 'success') throw claims.refusal('measres', 'is not success');
    assertProtected(weakStates(claims.value('dbgstat'), claims.value('secboot')));
    return {
      ueid: claims.string('ueid'),
      driverVersion: claims.string('x-nvidia-gpu-driver-version'),
      vbiosVersion: claims.string('x-nvidia-gpu-vbios-version'),
    };
  });
}

function fieldsOf(bytes: Uint8Array): JsonFields {
  if (bytes.length > MAX_BOOT_RECORD) throw malformed(`${bytes.length} bytes, at most ${MAX_BOOT_RECORD}`);
  return JsonFields.parse(Buffer.from(bytes).toString('utf8'), 'nvattest', null, malformed);
}

function malformed(detail: string, options?: { readonly cause?: unknown }): VerificationError {
  return new VerificationError('GPU_BOOT_RECORD_MALFORMED', `boot record of the GPUs: ${detail}`, options);
}

/** A record with the label under which agents hand it out. */
export function bootRecordEvidence(record: Uint8Array, ccMode: GpuBootEvent['ccMode']): GpuEvidence {
  const format = ccMode === 'on' ? 'nvidia-nvattest-boottime-json-v1' : 'nvidia-nvattest-boottime-ppcie-json-v1';
  return { vendor: 'nvidia', format, evidence: record };
}
