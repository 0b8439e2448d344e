import type { AttestationVerifier } from '../attestation/evidence/attestation-verifier.ts';
import {
  type BootInfo,
  shownBootInfo,
  tcbStatusForPolicy,
  withLegacyDeviceId,
} from '../attestation/evidence/boot-info.ts';
import type { EvidenceOptions } from '../attestation/evidence/evidence-source.ts';
import { rawLegacyDeviceId } from '../attestation/evidence/legacy-device-id.ts';
import { rawDeviceId } from '../attestation/evidence/measurements.ts';
import type { VerifiedAttestation } from '../attestation/evidence/verified.ts';
import { withContext } from '../lib/errors/with-context.ts';
import type { AppAuthorizer } from '../kms/authorization/app-authorizer.ts';
import { type OwnEvidence, OWN_VIEW, verifyOwnEvidence } from '../kms/self/own-evidence.ts';
import { againstSnpMinimum } from '../kms/authorization/snp-minimum.ts';

/** Measurements of this machine, for an operator to compare with expected values before it may hold root keys. */
export interface AttestationInfo {
  /** The exact BootInfo sent to the policy. */
  readonly bootInfo: BootInfo;
  /** The value whose hash is the device id. */
  readonly rawDeviceId: Uint8Array;
  readonly siteName: string;
  /** "" when the policy has none or does not answer. */
  readonly ethRpcUrl: string;
  readonly kmsContractAddress: string;
}

export interface AttestationInfoDependencies {
  readonly evidence: OwnEvidence;
  readonly verifier: AttestationVerifier;
  readonly authorizer: AppAuthorizer;
  readonly siteName: string;
}

/**
 * Onboard.GetAttestationInfo (notes/kms.md section 8), from fresh and verified evidence of this machine.
 * @throws EvidenceSourceError, VerificationError, AppraisalError, CollateralError
 */
export async function attestationInfo(
  info: AttestationInfoDependencies,
  call?: EvidenceOptions,
): Promise<AttestationInfo> {
  const verified = await verifyOwnEvidence(info.evidence, info.verifier, call).catch((error: unknown) => {
    throw withContext(error, 'Failed to verify attestation');
  });
  return describeMachine(verified, info);
}

/** The same from evidence that was verified before. */
export async function describeMachine(
  verified: VerifiedAttestation,
  { authorizer, siteName }: Pick<AttestationInfoDependencies, 'authorizer' | 'siteName'>,
): Promise<AttestationInfo> {
  // This information is a convenience, so the response must not fail without it.
  const policy = await authorizer.info().catch(() => null);
  // The first policy is written from this response, so there may be none to ask yet.
  const tcbStatus = tcbStatusForPolicy(await againstSnpMinimum(verified, authorizer).catch(() => verified));
  const info = { ...shownBootInfo(verified, OWN_VIEW), tcbStatus };
  // The operator registers what is shown here, so it must be the id that the policy is asked with.
  const legacy = rawLegacyDeviceId(verified.platform);
  const isLegacy = legacy !== undefined && (await authorizer.usesLegacyDeviceIds()) === true;
  return {
    bootInfo: isLegacy ? withLegacyDeviceId(info) : info,
    rawDeviceId: isLegacy ? legacy : rawDeviceId(verified.platform),
    siteName,
    ethRpcUrl: policy?.ethRpcUrl ?? '',
    kmsContractAddress: policy?.kmsContractAddress ?? '',
  };
}
