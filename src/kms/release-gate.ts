import type { TeeVariant } from '../attestation/tee-variant.js';
import { AppraisalError } from '../lib/errors/appraisal-error.js';

/**
 * The setting that opens each platform's gate, and the gate's name in refusals; null for a platform without a gate. A
 * new platform does not compile without a row.
 */
const GATES = {
  'dstack-tdx': null,
  'dstack-gcp-tdx': null,
  'dstack-amd-sev-snp': { setting: 'sevSnpKeyRelease', name: 'amd sev-snp' },
  'dstack-nitro-enclave': { setting: 'nitroEnclaveKeyRelease', name: 'aws nitro enclave' },
  'dstack-aws-nitro-tpm': { setting: 'nitroTpmKeyRelease', name: 'aws nitro-tpm' },
} as const satisfies Record<TeeVariant, { setting: `${string}KeyRelease`; name: string } | null>;

/** Platforms that an operator can exclude from key release, whatever the policy says (spec/kms.md section 2). */
export type ReleaseGates = Readonly<Record<NonNullable<(typeof GATES)[TeeVariant]>['setting'], boolean>>;

/** The `…_key_release` settings of a configuration that no row of `GATES` reads. */
type WithoutGate<Config> = Exclude<Extract<keyof Config, `${string}KeyRelease`>, keyof ReleaseGates>;

/** Does not compile for a configuration that lacks the setting of a gate, or has such a setting without a gate. */
export function releaseGatesOf<Config extends ReleaseGates>(
  config: Config & Record<WithoutGate<Config>, never>,
): ReleaseGates {
  const { sevSnpKeyRelease, nitroEnclaveKeyRelease, nitroTpmKeyRelease }: ReleaseGates = config;
  return { sevSnpKeyRelease, nitroEnclaveKeyRelease, nitroTpmKeyRelease };
}

/** @throws AppraisalError RELEASE_GATE_CLOSED */
export function assertGateOpen(variant: TeeVariant, gates: ReleaseGates): void {
  const gate = GATES[variant];
  if (gate !== null && !gates[gate.setting])
    throw new AppraisalError('RELEASE_GATE_CLOSED', `${gate.name} key release is not enabled`);
}
