import type { MeasurementView } from '../../attestation/evidence/measurements.ts';
import { type BootInfo, bootInfo } from '../../attestation/evidence/boot-info.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';

/** By the evidence of a connection, for callers that send no VM configuration. */
const embedded: Readonly<Record<MeasurementView, (verified: VerifiedAttestation) => BootInfo>> = {
  runtime: perObject((verified) => describe(verified, '', 'runtime')),
  'boot-time': perObject((verified) => describe(verified, '', 'boot-time')),
};

/**
 * BootInfo of a caller. A malformed VM configuration is the caller's INVALID_ARGUMENT when sent with the request, and a
 * VerificationError when embedded in the evidence.
 * @param vmConfig "" for the embedded one
 * @throws VerificationError as `bootInfo` (of the evidence); ServiceError INVALID_ARGUMENT (`vmConfig`)
 */
export function callerBootInfo(verified: VerifiedAttestation, vmConfig: string, view: MeasurementView): BootInfo {
  return vmConfig === '' ? embedded[view](verified) : describe(verified, vmConfig, view);
}

function describe(verified: VerifiedAttestation, vmConfig: string, view: MeasurementView): BootInfo {
  try {
    return bootInfo(verified, { config: vmConfig, view });
  } catch (error) {
    if (!(error instanceof VerificationError) || error.code !== 'VM_CONFIG_MALFORMED') throw error;
    const text = 'decode app info: Failed to decode os image hash';
    throw vmConfig === '' ? withContext(error, text) : invalidArgument(text, { cause: error });
  }
}
