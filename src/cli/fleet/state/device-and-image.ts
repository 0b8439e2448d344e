// Reads the evidence of a replica on the workstation, with the trust settings of the fleet's own KMSs.
import { inspectEvidence } from '../../../attestation/verdict/inspect.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { trustOfFleet, verdictOptionsOf } from '../../shared/evidence/trust.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';

/** Finds the device and the OS image in a KMS's evidence. @throws CommandError REFUSED */
export async function deviceAndImageOf(
  fleet: FleetFile,
  evidence: Uint8Array,
): Promise<Record<'device' | 'osImage', string>> {
  const { refusal, confirmed } = await inspectEvidence(evidence, await verdictOptionsOf(trustOfFleet(fleet)));
  if (!confirmed?.appInfo)
    throw new CommandError(
      'REFUSED',
      `the evidence of a replica could not be verified, so its device is not known: ${messageChain(refusal)}`,
    );
  return { device: hex(confirmed.appInfo.deviceId), osImage: hex(confirmed.appInfo.osImageHash) };
}
