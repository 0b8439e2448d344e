import { appraise } from '../../attestation/appraisal/appraise.ts';
import type { AppraisalPolicy } from '../../attestation/appraisal/policy.ts';
import type { MeasurementView } from '../../attestation/evidence/measurements.ts';
import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { AppraisalError, sessionNotBound } from '../../lib/errors/appraisal-error.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import type {
  AppAuthorizer,
  AppOperation,
  Authorization,
  KeyEpochs,
  KmsOperation,
} from '../authorization/app-authorizer.ts';
import { productOf } from '../../attestation/sev-snp/product.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { callerBootInfo } from './caller-boot-info.ts';
import { checkProof, type ProofRequest, type ProofRules, provenEpochs } from './check-proof.ts';
import { denialInContext, isDenial } from '../authorization/denial.ts';
import { assertSafeCurrentKeys } from '../epochs/compromised-keys.ts';
import { assertBootUnderNewestEpoch } from '../epochs/contract-boot.ts';
import { type EpochRequest, grantEpochs } from '../epochs/grant-epochs.ts';
import type { ReleasePolicy } from '../epochs/release-policy.ts';
import { assertNotReplayed } from '../epochs/replayed-evidence.ts';
import type { ImageRules } from '../../attestation/appraisal/known-images.ts';
import type { Unchecked } from '../../attestation/launch/tdx-launch.ts';
import { withGpuBootRecord } from './gpu-boot-record.ts';
import { explainMissingTicket, withLaunchTicket } from './launch-ticket.ts';
import { assertPassesGate, type ReleaseGates } from '../authorization/release-gate.ts';
import { againstSnpMinimum } from '../authorization/snp-minimum.ts';
import { inImageContext, verifyImage } from './verify-image.ts';

/** The checks before every release. Only observers are optional: a check that is left out must not compile. */
export interface AdmissionRules extends ReleaseGates {
  readonly authorizer: AppAuthorizer;
  readonly appraisal: AppraisalPolicy;
  /** null when image verification is switched off; os_image_hash then stays an unverified claim. */
  readonly images: ImageRules | null;
  /** True to release nothing to an SEV-SNP machine that was verified without AMD's revocation list. */
  readonly requireSnpRevocationList: boolean;
  /** Told whether that list was there, for each machine that needs it. */
  readonly amdListSeen?: (product: string, isCurrent: boolean) => void;
  /** Told about each machine that is accepted although a part of its launch was not checked. */
  readonly acceptedUnchecked?: (machine: BootInfo, unchecked: readonly Unchecked[]) => void;
  /** Told about each machine that is accepted. */
  readonly accepted?: (verified: VerifiedAttestation, as: 'app' | 'kms' | 'self', info: BootInfo) => void;
  /** Told about each genuine machine that is refused. */
  readonly refused?: (request: AdmissionRequest, info: BootInfo, why: AppraisalError | PolicyError) => void;
}

export interface ReleaseRules extends AdmissionRules, ProofRules {
  readonly authorizer: ReleasePolicy;
}

export interface AdmissionRequest extends EpochRequest, ProofRequest {
  /** VM configuration of the request; "" to use the one embedded in the evidence. */
  readonly vmConfig: string;
  readonly view: MeasurementView;
  /** Presented by the machine; "" or missing for none. */
  readonly launchTicket?: string;
  /** Empty or missing for none. */
  readonly gpuBootRecord?: Uint8Array | undefined;
  /** Those of the token that is asked for. */
  readonly audiences?: readonly string[] | undefined;
}

export interface Admission extends Authorization {
  readonly bootInfo: BootInfo;
  /** Which keys an application gets. */
  readonly keyEpochs: KeyEpochs;
  /** What the operator wants accepted without a check; usually nothing. */
  readonly unchecked: readonly Unchecked[];
  /** False when image verification is switched off. */
  readonly imageChecked: boolean;
}

/**
 * Runs the checks of every release in order (spec/key-release.md section 5.1): BootInfo → appraisal of the evidence → platform
 * gate → policy → epochs → compromise → proof → image. Returns only when all have passed. The platform gate needs no network, so the policy is never
 * asked about a caller it stops.
 * @throws AppraisalError, PolicyError; VerificationError as `bootInfo` (of the evidence);
 *   ServiceError INVALID_ARGUMENT (VM configuration, ticket, boot record or epochs of the request)
 */
export function admit(request: AdmissionRequest, rules: ReleaseRules): Promise<Admission> {
  const ofApp: Grant = async (info, decision) => {
    const { grantRules, epochSource } = rules.authorizer;
    const granted = grantEpochs(request, info, decision, grantRules);
    const allowed = { appId: info.appId, decision, granted, keyring: grantRules.keyring };
    const proven = (): KeyEpochs | null => provenEpochs(request, allowed, rules);
    assertSafeCurrentKeys(request, allowed, proven);
    await assertBootUnderNewestEpoch(request, info, allowed, epochSource, () => proven() !== null);
    assertNotReplayed(request, allowed);
    checkProof(request, allowed, rules);
    return granted;
  };
  return admitWith(request, rules, isOfApp(request.operation) ? ofApp : ofKms);
}

/** The same checks for a KMS that this one takes roots from. Nothing is released, so the bare policy decides. */
export function admitSource(
  request: AdmissionRequest & { readonly operation: 'kms_export_keys' },
  rules: AdmissionRules,
): Promise<Admission> {
  return admitWith(request, rules, ofKms);
}

type Grant = (info: BootInfo, decision: Authorization) => Promise<KeyEpochs>;

const ofKms: Grant = async (_info, { epochs }) => ({ rootEpoch: epochs?.rootEpoch ?? 0, appEpoch: 0 });

async function admitWith(given: AdmissionRequest, rules: AdmissionRules, grant: Grant): Promise<Admission> {
  const request = rules.sevSnpKeyRelease
    ? { ...given, verified: await againstSnpMinimum(given.verified, rules.authorizer) }
    : given;
  const { verified, vmConfig, view, operation, launchTicket = '', gpuBootRecord } = request;
  const measured = withGpuBootRecord(callerBootInfo(verified, vmConfig, view), verified, gpuBootRecord);
  const info = withLaunchTicket(measured, launchTicket, subjectOf(operation));
  try {
    return await check(request, info, rules, grant);
  } catch (error) {
    if (isDenial(error)) rules.refused?.(request, info, error);
    throw error;
  }
}

async function check(
  request: AdmissionRequest,
  info: BootInfo,
  rules: AdmissionRules,
  grant: Grant,
): Promise<Admission> {
  const { verified, vmConfig } = request;
  assertAcceptable(verified, rules.appraisal, vmConfig);
  assertPassesGate(info, rules);
  if (rules.requireSnpRevocationList && verified.platform.kind === 'sev-snp') {
    const { report, revocationChecked } = verified.platform;
    rules.amdListSeen?.(report.cpuId === null ? 'an unnamed product line' : productOf(report.cpuId), revocationChecked);
    if (!revocationChecked)
      throw new CollateralError('COLLATERAL_UNAVAILABLE', "there is no current revocation list of AMD's");
  }
  const authorization = await decide(rules.authorizer, request, info);
  assertBound(request, authorization);
  assertAudiences(request, authorization);
  const keyEpochs = await grant(info, authorization);
  const config = vmConfig === '' ? verified.attestation.stack.config : vmConfig;
  const image = { hash: info.osImageHash, vmConfig: config, composeHash: info.composeHash };
  const unchecked =
    rules.images === null ? [] : await verifyImage(verified, image, rules.images, subjectOf(request.operation));
  if (unchecked.length > 0) rules.acceptedUnchecked?.(info, unchecked);
  // The audit log gets the status that was found, not the one that stands in for it without an SEV-SNP minimum.
  const bootInfo = { ...info, tcbStatus: verified.tcbStatus };
  rules.accepted?.(verified, subjectOf(request.operation), info);
  return { ...authorization, keyEpochs, bootInfo, imageChecked: rules.images !== null, unchecked };
}

function assertAcceptable(verified: VerifiedAttestation, policy: AppraisalPolicy, vmConfig: string): void {
  try {
    appraise(verified, policy, vmConfig);
  } catch (error) {
    throw isImageRefusal(error) ? inImageContext(error) : error;
  }
}

function assertBound({ operation, sessionBound = false }: AdmissionRequest, decision: Authorization): void {
  if (sessionBound || decision.requireSessionBinding !== true || !isOfApp(operation)) return;
  throw sessionNotBound('the policy requires session binding for this application');
}

function assertAudiences({ audiences = [] }: AdmissionRequest, { tokenAudiences }: Authorization): void {
  const other = audiences.find((audience) => tokenAudiences?.includes(audience) === false);
  if (other !== undefined)
    throw new PolicyError('NOT_REGISTERED', `audience ${other} is not in the application's tokenAudiences`);
}

function isImageRefusal(error: unknown): boolean {
  return error instanceof AppraisalError && (error.code === 'IMAGE_HASH_MISMATCH' || error.code === 'DEBUG_MODE');
}

/** Tells operations of applications from those of KMSs. */
export function subjectOf(operation: AppOperation | KmsOperation): 'app' | 'kms' {
  return isOfApp(operation) ? 'app' : 'kms';
}

function isOfApp(operation: AppOperation | KmsOperation): operation is AppOperation {
  return operation === 'app_get_key' || operation === 'app_get_cert';
}

async function decide(
  authorizer: AppAuthorizer,
  { operation, epochs }: AdmissionRequest,
  info: BootInfo,
): Promise<Authorization> {
  try {
    return await (isOfApp(operation)
      ? authorizer.authorizeApp(info, operation, epochs)
      : authorizer.authorizeKms(info, operation, epochs));
  } catch (error) {
    const context = isDenial(error) && (await authorizer.hasEpochs()) ? 'Authorization denied' : 'Boot denied';
    throw denialInContext(explainMissingTicket(error, info, subjectOf(operation)), context);
  }
}
