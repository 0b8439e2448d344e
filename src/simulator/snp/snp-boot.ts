import { vmConfigFields } from '../../attestation/evidence/vm-config.js';
import { snpLaunchDigest } from '../../attestation/launch/snp-digest.js';
import { parseSnpMeasurement } from '../../attestation/launch/snp-document.js';
import { hex } from '../../lib/encoding/hex.js';
import { snpLaunchDigest as undescribedDigest } from './snp-machine.js';

export interface SnpBoot {
  /** Launch digest, 48 bytes. */
  readonly measurement: Uint8Array;
  /** The VM configuration as the guest sees it. */
  readonly config: string;
}

/**
 * Launches a simulated guest. If the VM configuration has the measurement document of the image, the guest measures
 * what that describes, and the host puts `mr_config` beside it, as dstack's VMM does.
 * @throws AppraisalError, VerificationError for a document that no verifier could use
 */
export function snpBoot(imageHash: Uint8Array, vmConfig: string, mrConfig: string): SnpBoot {
  const document = vmConfigFields(vmConfig).optionalString('sev_snp_measurement');
  if (document === null) return { measurement: undescribedDigest(imageHash), config: vmConfig };
  const { image, machine } = parseSnpMeasurement(document, hex(imageHash));
  return {
    measurement: snpLaunchDigest(image, machine),
    config: JSON.stringify({ ...(JSON.parse(vmConfig) as object), mr_config: mrConfig }),
  };
}
