import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import { assertProtected, type GpuBootEvent, gpuBootEvent } from '../gpu/boot-event.js';
import { type GpuAtBoot, readBootRecord } from '../gpu/boot-record.js';
import type { DeviceClaims } from '../gpu/claims.js';
import type { Confirmed } from './examine.js';

/** The GPUs of a machine when it booted, according to code in it. */
export interface Boot {
  readonly event: GpuBootEvent;
  readonly gpus: readonly GpuAtBoot[];
}

/**
 * Reads what a machine measured about its GPUs; null on SEV-SNP, where no event is measured.
 * @param record its boot record; null when it handed out none
 * @throws AppraisalError GPU_NOT_ATTESTED, GPU_NOT_PROTECTED
 * @throws VerificationError of `gpuBootEvent` and `readBootRecord`
 */
export function readBoot({ launch, measuredEvents }: Confirmed, record: Uint8Array | null): Boot | null {
  if (launch?.kind === 'sev-snp') return null;
  const event = gpuBootEvent(measuredEvents);
  if (event === null) throw notAttested('the machine measured no GPUs when it booted');
  assertProtected(event.weaknesses);
  if (record === null) throw notAttested('the machine did not hand out the boot record of its GPUs');
  return { event, gpus: readBootRecord(record, event) };
}

/**
 * Checks that GPUs which answered now are those of the boot.
 * @throws VerificationError GPU_NOT_OF_MACHINE, GPU_COUNT_MISMATCH
 */
export function checkAtBoot(devices: readonly DeviceClaims[], { event, gpus }: Boot): void {
  const fresh = devices.filter(({ kind }) => kind === 'gpu');
  if (fresh.some(({ ueid }) => !gpus.some((known) => known.ueid === ueid)))
    throw new VerificationError('GPU_NOT_OF_MACHINE', 'a GPU is none of those that the machine had when it booted');
  if (fresh.length !== event.devices)
    throw new VerificationError(
      'GPU_COUNT_MISMATCH',
      `evidence of ${fresh.length} GPUs, but the machine had ${event.devices} when it booted`,
    );
}

export function notAttested(detail: string): AppraisalError {
  return new AppraisalError('GPU_NOT_ATTESTED', detail);
}
