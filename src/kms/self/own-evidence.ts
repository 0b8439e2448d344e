import { appraise } from '../../attestation/appraisal/appraise.ts';
import type { AppraisalPolicy } from '../../attestation/appraisal/policy.ts';
import type { Attestation } from '../../attestation/evidence/attestation.ts';
import type { EvidenceOptions } from '../../attestation/evidence/evidence-source.ts';
import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import { type BootInfo, bootInfo } from '../../attestation/evidence/boot-info.ts';
import type { AppInfoOptions } from '../../attestation/evidence/measurements.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import type { AppAuthorizer } from '../authorization/app-authorizer.ts';
import { againstSnpMinimum } from '../authorization/snp-minimum.ts';

/** Port: evidence of the KMS's own machine. */
export interface OwnEvidence {
  /** Full attestation over exactly 64 bytes. @throws EvidenceSourceError */
  attest(reportData: Uint8Array, options?: EvidenceOptions): Promise<Attestation>;
}

/** Report data for evidence that only identifies the machine. */
export const NO_REPORT_DATA = new Uint8Array(64);

/** The KMS's own evidence, newly made and verified. @throws what making and verifying evidence throws */
export async function verifyOwnEvidence(
  evidence: OwnEvidence,
  verifier: AttestationVerifier,
  options?: EvidenceOptions,
): Promise<VerifiedAttestation> {
  return verifier.verify(await evidence.attest(NO_REPORT_DATA, options));
}

/** How policies see the KMS itself: run-time view, embedded VM configuration (notes/kms.md section 12). */
export const OWN_VIEW: AppInfoOptions = { view: 'runtime' };

/** BootInfo of the KMS itself, if its evidence is acceptable. @throws AppraisalError, PolicyError BACKEND_… */
export async function ownBootInfo(
  own: VerifiedAttestation,
  appraisal: AppraisalPolicy,
  authorizer: AppAuthorizer,
  accepted?: (verified: VerifiedAttestation, as: 'self', info: BootInfo) => void,
): Promise<BootInfo> {
  const verified = await againstSnpMinimum(own, authorizer);
  appraise(verified, appraisal);
  const info = bootInfo(verified, OWN_VIEW);
  accepted?.(verified, 'self', info);
  return info;
}
