import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { measuredEvents } from '../../attestation/evidence/measured-events.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { gpuBootEvent } from '../../attestation/gpu/boot-event.ts';
import { MAX_SENT_BOOT_RECORD, readBootRecord } from '../../attestation/gpu/boot-record.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';

/**
 * `info` with the versions of the caller's GPUs, if the machine measured the hash of `record`. Any other record counts as
 * none, so it stops only applications whose policy asks for versions.
 * @throws ServiceError INVALID_ARGUMENT
 */
export function withGpuBootRecord(info: BootInfo, verified: VerifiedAttestation, record?: Uint8Array): BootInfo {
  if (info.gpus === undefined || record === undefined || record.length === 0) return info;
  if (record.length > MAX_SENT_BOOT_RECORD)
    throw invalidArgument(`gpu_boot_record has ${record.length} bytes, at most ${MAX_SENT_BOOT_RECORD}`);
  try {
    const event = gpuBootEvent(measuredEvents(verified));
    return event === null ? info : { ...info, gpus: { ...info.gpus, devices: readBootRecord(record, event) } };
  } catch (error) {
    if (error instanceof VerificationError || error instanceof AppraisalError) return info;
    throw error;
  }
}
