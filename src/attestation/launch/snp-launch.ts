import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import type { JsonFields } from '../../lib/encoding/json-fields.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { vmConfigFields } from '../evidence/vm-config.ts';
import { mrConfigHostData } from '../sev-snp/mr-config.ts';
import type { SnpReport } from '../sev-snp/report.ts';
import { assertMeasured, notVerifiable } from './refusals.ts';
import { snpLaunchDigest } from './snp-digest.ts';
import { parseSnpMeasurement, type SnpMachine } from './snp-document.ts';

/** Bits of SEV_FEATURES in the VMSA. */
const SNP_ACTIVE = 0x01;
const DEBUG_SWAP = 0x20;
const SECURE_TSC = 0x200;

/** By image hash and document, on which alone they depend. A document has a few thousand characters. */
const launches = new BoundedMap<{ readonly digest: Uint8Array; readonly machine: SnpMachine }>({
  capacity: 64,
  maxKeyLength: 16 * 1024,
});

/**
 * Checks that an SEV-SNP guest was launched from an OS image: computes the launch digest from the document in its VM
 * configuration and compares it with the report (notes/image-measurement.md section 4.1).
 * @param osImageHash 32 bytes, lower-case hex
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE, IMAGE_HASH_MISMATCH, SNP_MEASUREMENT_MISMATCH, SNP_FEATURES_NOT_ALLOWED;
 *   VerificationError VM_CONFIG_MALFORMED, SNP_HOST_DATA_MISMATCH
 */
export function checkSnpLaunch(
  report: SnpReport,
  { hash, vmConfig }: { readonly hash: string; readonly vmConfig: string },
): void {
  const outer = vmConfigFields(vmConfig);
  const document = member(outer, 'sev_snp_measurement');
  const { digest, machine } = launches.getOrCreate(`${hash} ${document}`, () => {
    const described = parseSnpMeasurement(document, hash);
    return { digest: snpLaunchDigest(described.image, described.machine), machine: described.machine };
  });
  assertMeasured('SNP_MEASUREMENT_MISMATCH', 'MEASUREMENT', digest, report.measurement);
  assertAllowedFeatures(machine);
  if (!equalBytes(mrConfigHostData(member(outer, 'mr_config')), report.hostData))
    throw new VerificationError('SNP_HOST_DATA_MISMATCH', 'mr_config of the VM configuration is not that of HOST_DATA');
}

/**
 * The host chooses the features, so a digest that is consistent with them does not make them safe. Secure TSC only takes
 * the guest's clock away from the host.
 * @throws AppraisalError SNP_FEATURES_NOT_ALLOWED
 */
export function assertAllowedFeatures({ features }: SnpMachine): void {
  if (features === launchFeatures(false) || features === launchFeatures(true)) return;
  const found = `0x${features.toString(16)}${(features & DEBUG_SWAP) === 0 ? '' : ', with DebugSwap'}`;
  throw new AppraisalError(
    'SNP_FEATURES_NOT_ALLOWED',
    `guest_features is ${found}; only 0x1 (SNPActive) and 0x201 (with Secure TSC) are allowed`,
  );
}

/** `guest_features` of a guest with or without Secure TSC. */
export const launchFeatures = (hasSecureTsc: boolean): number => SNP_ACTIVE | (hasSecureTsc ? SECURE_TSC : 0);

/** A text of the configuration, or of the one within it. */
function member(outer: JsonFields, name: string): string {
  const inner = outer.optionalString('vm_config');
  const text = outer.optionalString(name) ?? (inner === null ? null : vmConfigFields(inner).optionalString(name));
  if (text === null) throw notVerifiable(`the VM configuration has no ${name}`);
  return text;
}
