import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { judgeFirmware } from '../../attestation/sev-snp/firmware.ts';
import { type SnpTcbRequirement, type SnpTcbRequirements } from '../../attestation/sev-snp/tcb-requirements.ts';
import { type AppAuthorizer, forwardingTo } from './app-authorizer.ts';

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

/** The same policy, which can raise the KMS's own minimums and add CPUs, but can lower no level. */
export function withLocalSnpMinimum(authorizer: AppAuthorizer, local: SnpTcbRequirements): AppAuthorizer {
  return {
    ...forwardingTo(authorizer),
    async sevSnpTcbRequirements() {
      const published = await authorizer.sevSnpTcbRequirements();
      // The first entry for a CPU decides.
      return published === null ? local : [...published.map((entry) => raised(entry, local)), ...(local ?? [])];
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
