import { judge } from '../../attestation/appraisal/appraise.ts';
import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { machineId } from '../../attestation/evidence/machine-id.ts';
import { AppraisalError, type AppraisalCode } from '../../lib/errors/appraisal-error.ts';
import { DstackError } from '../../lib/errors/base.ts';
import { type AdmissionRequest, type AdmissionRules, subjectOf } from '../admission/admit.ts';
import type { PolicyAdvice, PolicyChange } from '../authorization/app-authorizer.ts';
import { assertPassesGate } from '../authorization/release-gate.ts';
import { verifyImage } from '../admission/verify-image.ts';

export interface Reason {
  /** As in docs/reference/refusals.md. */
  readonly code: string;
  readonly text: string;
}

/** What the policy knows a machine by; hex. */
export type RefusedInfo = Pick<
  BootInfo,
  'teeVariant' | 'appId' | 'composeHash' | 'osImageHash' | 'deviceId' | 'mrAggregated'
>;

/** A genuine machine that was refused. */
export interface RefusedMachine {
  readonly as: 'app' | 'kms';
  readonly info: RefusedInfo;
  /** The hardware, as it is signed: a machine cannot choose it. */
  readonly machine: string;
}

/** For the operator of the KMS. */
export interface Refusal extends RefusedMachine {
  /** Every check that failed; what the caller was told comes first. */
  readonly reasons: readonly Reason[];
  /** Where the policy lacks it, without its values; empty when its evidence does not show what it runs. */
  readonly changes: readonly PolicyChange[];
}

const HASH_DIGITS = 64;
/** Longest text of a reason, in UTF-16 units: a policy service may write any. */
const MAX_TEXT = 256;

/** With these refusals the machine still runs what it says. With any other, a policy entry for it would be a mistake. */
const STILL_SOUND: ReadonlySet<AppraisalCode> = new Set<AppraisalCode>([
  'TCB_STATUS_NOT_ACCEPTED',
  'ADVISORY_NOT_ACCEPTED',
  'TCB_EVALUATION_TOO_OLD',
  'MEASUREMENT_NOT_LISTED',
  'RELEASE_GATE_CLOSED',
  'GPU_NOT_ATTESTED',
  'GPU_VERSION_NOT_ACCEPTED',
]);

/** Hashes come from the event log of the machine, which may have anything in their place. */
export function refusedMachine({ operation, verified }: AdmissionRequest, info: BootInfo): RefusedMachine {
  const { teeVariant, appId, composeHash, osImageHash, deviceId, mrAggregated } = info;
  return {
    as: subjectOf(operation),
    info: {
      teeVariant,
      appId,
      composeHash: composeHash.slice(0, HASH_DIGITS),
      osImageHash: osImageHash.slice(0, HASH_DIGITS),
      deviceId,
      mrAggregated,
    },
    machine: machineId(verified.platform),
  };
}

/** Finds everything that speaks against a machine that was refused with `error`. */
export async function explainRefusal(
  request: AdmissionRequest,
  info: BootInfo,
  error: Error,
  rules: AdmissionRules,
): Promise<Refusal> {
  const first = innermost(error);
  const refused = refusedMachine(request, info);
  try {
    return { ...refused, ...(await everything(request, info, first, rules)) };
  } catch {
    // The policy, for one, may have become unreadable since. What the caller was told is known in any case.
    return { ...refused, reasons: [reasonOf(first)], changes: [] };
  }
}

async function everything(
  request: AdmissionRequest,
  info: BootInfo,
  first: DstackError,
  rules: AdmissionRules,
): Promise<Pick<Refusal, 'reasons' | 'changes'>> {
  const { verified, vmConfig, operation } = request;
  const advice = rules.authorizer.advise(subjectOf(operation), info, first);
  const known = [
    ...judge(verified, rules.appraisal, vmConfig).reasons,
    ...(await failure(() => assertPassesGate(info, rules))),
    ...advice.reasons,
  ];
  // The image is checked last. With nothing else against the machine, it is what `first` is about.
  const image = known.length === 0 ? [] : await imageFailure(request, info, advice, rules);
  const all = [first, ...known, ...image];
  const isSound = all.every((error) => !(error instanceof AppraisalError) || STILL_SOUND.has(error.code));
  const isComplete = info.composeHash.length === HASH_DIGITS && info.osImageHash.length === HASH_DIGITS;
  const changes = isSound && isComplete ? advice.changes.map((change) => withoutClaims(change, info)) : [];
  return { reasons: distinct(all.map(reasonOf)), changes };
}

/** Any stranger can have a genuine machine refused, so pasting its values would give that stranger the keys. */
function withoutClaims({ place, text }: PolicyChange, { appId, composeHash, osImageHash }: BootInfo): PolicyChange {
  const names = new Map([
    [appId, '<id of your application>'],
    [osImageHash, '<hash of your image>'],
    [composeHash, '<compose hash that you computed>'],
  ]);
  return { place, text: text.replace(/[0-9a-f]{40,}/g, (value) => names.get(value) ?? '<id of your device>') };
}

/** Images that the policy does not allow are not looked at: that could mean downloading them. */
async function imageFailure(
  { verified, vmConfig, operation }: AdmissionRequest,
  { osImageHash, composeHash }: BootInfo,
  { allowsImage }: PolicyAdvice,
  { images }: AdmissionRules,
): Promise<readonly Error[]> {
  if (!allowsImage || images === null) return [];
  const config = vmConfig === '' ? verified.attestation.stack.config : vmConfig;
  return failure(() =>
    verifyImage(verified, { hash: osImageHash, vmConfig: config, composeHash }, images, subjectOf(operation)),
  );
}

async function failure(check: () => unknown): Promise<readonly Error[]> {
  try {
    await check();
    return [];
  } catch (error) {
    return error instanceof DstackError ? [innermost(error)] : [];
  }
}

/** The error without the contexts that callers see. */
function innermost(error: Error): DstackError {
  let at = error as DstackError;
  while (at.cause instanceof DstackError) at = at.cause;
  return at;
}

function reasonOf(error: Error): Reason {
  return {
    code: error instanceof DstackError ? error.code : 'INTERNAL_ERROR',
    text: error.message.slice(0, MAX_TEXT),
  };
}

function distinct(reasons: readonly Reason[]): readonly Reason[] {
  return [...new Map(reasons.map((reason) => [`${reason.code} ${reason.text}`, reason])).values()];
}
