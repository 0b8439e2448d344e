import { STRICT_POLICY, type AppraisalPolicy } from '../../../src/attestation/appraisal/policy.ts';
import type { CollateralGetter } from '../../../src/attestation/collateral.ts';
import {
  type AttestationVerifier,
  createAttestationVerifier,
} from '../../../src/attestation/evidence/attestation-verifier.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import { VerifierCache } from '../../../src/attestation/evidence/verifier-cache.ts';
import { recordedCertificates } from '../../../src/attestation/recorded-certificates.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { DstackError } from '../../../src/lib/errors/base.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import type { ReleaseRules } from '../../../src/kms/admission/admit.ts';
import type { Authorization } from '../../../src/kms/authorization/app-authorizer.ts';
import { OwnVerdict } from '../../../src/kms/self/own-verdict.ts';
import { createSelfAuthorization, type SelfAuthorization } from '../../../src/kms/self/self-authorization.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { developmentGcpPcr0 } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';
import { developmentGcpImage } from '../../../src/simulator/gcp/gcp-image.ts';
import { createDevelopmentGcpTdx } from '../../../src/simulator/gcp/gcp-tdx-platform.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { snpLaunchDigest } from '../../../src/simulator/snp/snp-machine.ts';
import { createDevelopmentSnp, type DevelopmentSnpOptions } from '../../../src/simulator/snp/snp-platform.ts';
import type { TcbVerdict } from '../../../src/simulator/tdx/tdx-collateral.ts';
import type { DevelopmentTdxOptions } from '../../../src/simulator/tdx/tdx-platform.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { machineNamed } from '../any-platform.ts';
import {
  clock,
  enclaveOf,
  IMAGE,
  launchMeasurements,
  machineOf,
  NOW,
  SEED,
  type TestApp,
  testApp,
} from '../development-kms.ts';
import { DEFAULT_GATES, DEFAULT_PROOF_RULES } from './gates.ts';
import { unguarded } from './unguarded.ts';

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

/** VM configuration of a machine that says it runs this image. */
export const naming = (image: Buffer) => ({ vmConfig: JSON.stringify({ os_image_hash: image.toString('hex') }) });
export const otherImage = Buffer.alloc(32, 2);

export type Machine = EvidenceSource & { readonly collateral?: CollateralGetter };

/** What every caller runs unless told otherwise. */
export const app = testApp('a caller');
export const bootOf = (of: TestApp) => ({
  ...of,
  instanceId: Buffer.alloc(20, 0x10),
  keyProvider: null,
  storageFs: '',
});

export const tdx = (more: Partial<DevelopmentTdxOptions> = {}, of = app): Machine => machineOf(of, more);
export const tcb = (status: TcbVerdict['status'], ...advisoryIds: string[]): Partial<DevelopmentTdxOptions> => ({
  tcb: { status, advisoryIds, revoked: null },
});

export function snp(more: Partial<DevelopmentSnpOptions> = {}): Machine {
  return createDevelopmentSnp({ seed: SEED, app: bootOf(app), imageHash: IMAGE, vmConfig: null, ...more });
}

export function gcp(): Machine {
  const { osImageHash: imageHash, ukiDigest, document } = developmentGcpImage(IMAGE);
  const vmConfig = JSON.stringify({ os_image_hash: hex(imageHash), gcp_measurement: document });
  return createDevelopmentGcpTdx({ seed: SEED, clock, app: bootOf(app), imageHash, ukiDigest, vmConfig });
}

export const nitroTpm = (): Machine => machineNamed('nitro-tpm', app);
export const nitro = (): Machine => enclaveOf(app);
export const debugNitro = (): Machine =>
  enclaveOf(
    app,
    Array.from({ length: 3 }, () => new Uint8Array(48)),
  );

const certificates = recordedCertificates(recordingJson(vendorAnswers(SEED, { now: NOW })));
const cache = new VerifierCache();
const { collateral: upToDate } = machineOf(app);

/** The production verifier, with the roots and answers of the development vendors. */
export function verifierOf({ collateral = upToDate }: Machine): AttestationVerifier {
  return createAttestationVerifier({ roots: developmentRoots(SEED), collateral, certificates, clock, cache });
}

export async function verified(machine: Machine): Promise<VerifiedAttestation> {
  return verifierOf(machine).verify(await machine.attest(new Uint8Array(64)));
}

/** What an operator set, and what the policy answers; a policy that says yes, and the safe settings, unless given. */
export interface Operator {
  readonly app?: 'no' | 'no answer';
  readonly kms?: 'no' | 'no answer';
  readonly sevSnpKeyRelease?: true;
  readonly imagesUnverified?: true;
  readonly requiresBinding?: true;
  readonly appraisal?: Partial<AppraisalPolicy>;
}

/** The rules of a release, and who was asked while it was decided, in order. */
export function rulesOf(operator: Operator): { readonly rules: ReleaseRules; readonly asked: string[] } {
  const asked: string[] = [];
  const answer = async (subject: 'app' | 'kms'): Promise<Authorization> => {
    asked.push(subject === 'app' ? 'policy' : 'policy on kms');
    if (operator[subject] === 'no') throw new PolicyError('NOT_REGISTERED', 'not listed');
    if (operator[subject] === 'no answer') throw new PolicyError('BACKEND_UNAVAILABLE', 'policy service is away');
    return { gatewayAppId: 'gateway', requireSessionBinding: operator.requiresBinding };
  };
  const launches = [launchMeasurements(IMAGE), { measurement: hex(snpLaunchDigest(IMAGE)) }];
  const launchMeasurementsOf = (image: string) => {
    asked.push('images');
    return image === hex(IMAGE) ? launches : [];
  };
  const images = {
    known: { launchMeasurements: launchMeasurementsOf },
    gcpFirmware: [hex(developmentGcpPcr0())],
    files: null,
    insecureAnyAcpiTables: new Set<string>(),
  };
  const rules: ReleaseRules = {
    authorizer: unguarded({
      ...createDevPolicy('gateway'),
      authorizeApp: () => answer('app'),
      authorizeKms: () => answer('kms'),
    }),
    appraisal: { ...STRICT_POLICY, ...operator.appraisal },
    images: operator.imagesUnverified === true ? null : images,
    ...DEFAULT_GATES,
    gcpProjects: [DEVELOPMENT_GCP_PROJECT],
    ...DEFAULT_PROOF_RULES,
    sevSnpKeyRelease: operator.sevSnpKeyRelease === true,
  };
  return { rules, asked };
}

/** The self-authorization of a KMS that runs on `machine`. */
export function selfOn(machine: Machine, rules: ReleaseRules): SelfAuthorization {
  const verdict = new OwnVerdict({
    ...rules,
    evidence: machine,
    verifier: verifierOf(machine),
    clock,
    maxAgeSeconds: 600,
  });
  return createSelfAuthorization({ ...rules, verdict });
}

/** `accepted`, or class and code of the refusal. */
export async function outcomeOf(decide: () => Promise<unknown>): Promise<string> {
  try {
    await decide();
    return 'accepted';
  } catch (error) {
    if (error instanceof DstackError) return `${error.name} ${error.code}`;
    throw error;
  }
}
