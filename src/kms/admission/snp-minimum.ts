import type { VerifiedAttestation } from '../../attestation/evidence/verified.js';
import { judgeFirmware } from '../../attestation/sev-snp/firmware.js';
import {
  NO_SNP_MINIMUM,
  type SnpTcbRequirement,
  type SnpTcbRequirements,
} from '../../attestation/sev-snp/tcb-requirements.js';
import { type AppAuthorizer, forwardingTo } from './app-authorizer.js';

/**
 * The evidence with the TCB status that the policy's present minimum gives it. Applied to each decision, since verified
 * evidence is kept for a connection. Other platforms are returned as they are, and cause no question.
 * @throws PolicyError BACKEND_…
 */
export async function againstSnpMinimum(
  verified: VerifiedAttestation,
  policy: Pick<AppAuthorizer, 'sevSnpTcbRequirements'>,
): Promise<VerifiedAttestation> {
  const { platform } = verified;
  if (platform.kind !== 'sev-snp') return verified;
  const { tcbStatus, tcbProblem } = judgeFirmware(platform.report, await policy.sevSnpTcbRequirements());
  return { ...verified, tcbStatus, platform: { ...platform, tcbProblem } };
}

/**
 * The same policy, with the KMS's own minimums for the CPUs that it omits.
 * @param warn called when a machine is first judged without any minimum, and again after one was removed
 * @param isFloor true to keep each of the KMS's own levels where the policy has a lower one
 */
export function withLocalSnpMinimum(
  authorizer: AppAuthorizer,
  local: SnpTcbRequirements,
  warn: (message: string) => void,
  isFloor: boolean,
): AppAuthorizer {
  let hasWarned = false;
  return {
    ...forwardingTo(authorizer),
    async sevSnpTcbRequirements() {
      const published = await authorizer.sevSnpTcbRequirements();
      // The first entry for a CPU decides.
      const all =
        published === null
          ? local
          : [...published.map((entry) => raised(entry, isFloor ? local : null)), ...(local ?? [])];
      if (all === null && !hasWarned) warn(NO_SNP_MINIMUM);
      hasWarned = all === null;
      return all;
    },
  };
}

function raised(entry: SnpTcbRequirement, floors: SnpTcbRequirements): SnpTcbRequirement {
  const floor = floors?.find(({ cpuid }) => cpuid === entry.cpuid);
  if (floor === undefined) return entry;
  const levels = (['fmc', 'bootloader', 'tee', 'snp', 'microcode'] as const).filter((part) => part in floor);
  return {
    ...entry,
    ...Object.fromEntries(levels.map((part) => [part, Math.max(entry[part] ?? 0, floor[part] ?? 0)])),
  };
}
