import type { PlatformEvidence } from '../../attestation/evidence/attestation.js';
import type { BootInfo } from '../../attestation/evidence/boot-info.js';
import { PLATFORM_NAMES, type TeeVariant } from '../../attestation/tee-variant.js';
import { gcpProjectOf } from '../../attestation/tpm/gcp-project.js';
import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import { orNull } from '../../lib/errors/base.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import { parseCertificate } from '../../lib/x509/certificate.js';

/**
 * The setting that opens each platform's gate, and the gate's name in refusals; null for a platform without a gate. A
 * new platform does not compile without a row.
 */
const GATES = {
  'dstack-tdx': null,
  'dstack-gcp-tdx': { setting: 'gcpTdxKeyRelease', key: 'gcp_tdx_key_release', name: 'gcp tdx' },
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
  /** Numbers of the only Google Cloud projects whose machines pass the gate of GCP; null for any. */
  readonly gcpProjects: readonly string[] | null;
};

/** The `…_key_release` settings of a configuration that no row of `GATES` reads. */
type WithoutGate<Config> = Exclude<Extract<keyof Config, `${string}KeyRelease`>, keyof ReleaseGates>;

/** Does not compile for a configuration that lacks the setting of a gate, or has such a setting without a gate. */
export function releaseGatesOf<Config extends ReleaseGates>(
  config: Config & Record<WithoutGate<Config>, never>,
): ReleaseGates {
  const { sevSnpKeyRelease, nitroEnclaveKeyRelease, nitroTpmKeyRelease, gcpTdxKeyRelease, gcpProjects }: ReleaseGates =
    config;
  return { sevSnpKeyRelease, nitroEnclaveKeyRelease, nitroTpmKeyRelease, gcpTdxKeyRelease, gcpProjects };
}

/** @throws AppraisalError RELEASE_GATE_CLOSED */
export function assertGateOpen(variant: TeeVariant, gates: ReleaseGates): void {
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
  if (teeVariant !== 'dstack-gcp-tdx' || gates.gcpProjects === null || gates.gcpProjects.includes(gcpProject)) return;
  const project =
    gcpProject === ''
      ? 'a vTPM whose certificate names no project, or is not marked as production'
      : `project ${gcpProject}`;
  throw new AppraisalError('RELEASE_GATE_CLOSED', `gcp tdx key release is not enabled for ${project}`);
}

/**
 * What it costs a KMS to exclude the platform that it runs on; null if it does not. Self-authorization applies that gate
 * to GetTempCaCert, with which agents, replicas and older boot flows begin.
 */
export function ownGateProblem(
  variant: TeeVariant,
  config: ReleaseGates & { readonly enforceSelfAuthorization: boolean },
): string | null {
  const gate = GATES[variant];
  if (gate === null || config[gate.setting]) return null;
  const cost = config.enforceSelfAuthorization
    ? 'agents and boot flows before upstream dstack 0.6.4 get no keys from it, and no replica can join'
    : 'it neither gives root keys to a KMS on that platform nor takes them from one';
  return `this KMS runs on ${PLATFORM_NAMES[variant]} and excludes that platform, so ${cost}: set core.${gate.key} = true. Do that before the KMS has root keys, since a measured configuration cannot be edited`;
}

/** The cost of a `core.gcp_projects` that lacks the project of this KMS, probably by a typing error; null if it does not. */
export function ownProjectProblem(own: PlatformEvidence, { gcpProjects }: ReleaseGates): string | null {
  if (own.kind !== 'gcp-tdx' || gcpProjects === null) return null;
  const project = orNull(VerificationError, () => gcpProjectOf(parseCertificate(own.tpmQuote.akCert)));
  if (project === null)
    return "the certificate of this KMS's vTPM names no project, or is not marked as production, so core.gcp_projects refuses every machine with such a certificate";
  if (gcpProjects.includes(project)) return null;
  return `this KMS runs in Google Cloud project ${project}, which is not in core.gcp_projects, so no application or KMS in that project gets keys from it. Add the project before the KMS has root keys, since a measured configuration cannot be edited`;
}
