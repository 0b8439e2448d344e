import { type PlatformEvidence, teeVariantOf } from '../../attestation/evidence/attestation.ts';
import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { PLATFORM_NAMES, type TeeVariant } from '../../attestation/tee-variant.ts';
import { gcpProjectOf } from '../../attestation/tpm/gcp-project.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { orNull } from '../../lib/errors/base.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';

/**
 * The setting that opens each platform's gate, and the gate's name in refusals; null for TDX, which has no gate, and
 * for GCP, whose gate is the list of projects. A new platform does not compile without a row.
 */
const GATES = {
  'dstack-tdx': null,
  'dstack-gcp-tdx': null,
  'dstack-amd-sev-snp': { setting: 'sevSnpKeyRelease', key: 'sev_snp_key_release', name: 'amd sev-snp' },
  'dstack-nitro-enclave': {
    setting: 'nitroEnclaveKeyRelease',
    key: 'nitro_enclave_key_release',
    name: 'aws nitro enclave',
  },
  'dstack-aws-nitro-tpm': { setting: 'nitroTpmKeyRelease', key: 'aws_nitro_tpm_key_release', name: 'aws nitro-tpm' },
} as const satisfies Record<TeeVariant, { setting: `${string}KeyRelease`; key: string; name: string } | null>;

/** Platforms that an operator can exclude from key release, whatever the policy says (notes/kms.md section 2). */
export type ReleaseGates = Readonly<Record<NonNullable<(typeof GATES)[TeeVariant]>['setting'], boolean>> & {
  /** Numbers of the only Google Cloud projects whose machines pass the gate of GCP. */
  readonly gcpProjects: readonly string[];
};

/** The `…_key_release` settings of a configuration that no row of `GATES` reads. */
type WithoutGate<Config> = Exclude<Extract<keyof Config, `${string}KeyRelease`>, keyof ReleaseGates>;

/** Does not compile for a configuration that lacks the setting of a gate, or has such a setting without a gate. */
export function releaseGatesOf<Config extends ReleaseGates>(
  config: Config & Record<WithoutGate<Config>, never>,
): ReleaseGates {
  const { sevSnpKeyRelease, nitroEnclaveKeyRelease, nitroTpmKeyRelease, gcpProjects }: ReleaseGates = config;
  return { sevSnpKeyRelease, nitroEnclaveKeyRelease, nitroTpmKeyRelease, gcpProjects };
}

/** @throws AppraisalError RELEASE_GATE_CLOSED */
export function assertGateOpen(variant: TeeVariant, gates: ReleaseGates): void {
  if (variant === 'dstack-gcp-tdx' && gates.gcpProjects.length === 0)
    throw new AppraisalError('RELEASE_GATE_CLOSED', 'gcp tdx key release is not enabled: core.gcp_projects is empty');
  const gate = GATES[variant];
  if (gate !== null && !gates[gate.setting])
    throw new AppraisalError('RELEASE_GATE_CLOSED', `${gate.name} key release is not enabled`);
}

/**
 * The gate of another machine's platform must be open, and on GCP open for that machine's project.
 * @throws AppraisalError RELEASE_GATE_CLOSED
 */
export function assertPassesGate({ teeVariant, gcpProject = '' }: BootInfo, gates: ReleaseGates): void {
  assertGateOpen(teeVariant, gates);
  if (teeVariant !== 'dstack-gcp-tdx' || gates.gcpProjects.includes(gcpProject)) return;
  const project =
    gcpProject === ''
      ? 'a vTPM whose certificate names no project, or is not marked as production'
      : `project ${gcpProject}, which is not in core.gcp_projects`;
  throw new AppraisalError('RELEASE_GATE_CLOSED', `gcp tdx key release is not enabled for ${project}`);
}

/** Why no replica beside this KMS could get its root keys; null if its gates admit its own machine. */
export function ownGateProblem(own: PlatformEvidence, gates: ReleaseGates): string | null {
  if (own.kind === 'gcp-tdx') return ownProjectProblem(own.tpmQuote.akCert, gates);
  const variant = teeVariantOf(own);
  const gate = GATES[variant];
  if (gate === null || gates[gate.setting]) return null;
  return `this KMS runs on ${PLATFORM_NAMES[variant]} and excludes that platform, so no replica there can join: set core.${gate.key} = true`;
}

function ownProjectProblem(akCert: Uint8Array, { gcpProjects }: ReleaseGates): string | null {
  const project = orNull(VerificationError, () => gcpProjectOf(parseCertificate(akCert)));
  if (project === null)
    return "the certificate of this KMS's vTPM names no project, or is not marked as production, so no replica with such a certificate can join: run the KMS on another machine";
  if (gcpProjects.includes(project)) return null;
  return `this KMS runs in Google Cloud project ${project} and excludes that project, so no replica there can join: add "${project}" to core.gcp_projects`;
}

/**
 * A measured configuration cannot be edited, so this is checked before a KMS gets root keys.
 * @throws ServiceError INVALID_ARGUMENT
 */
export function assertAdmitsItself(own: PlatformEvidence, gates: ReleaseGates): void {
  const problem = ownGateProblem(own, gates);
  if (problem !== null) throw invalidArgument(problem);
}
