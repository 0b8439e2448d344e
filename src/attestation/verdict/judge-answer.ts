import { hex } from '../../lib/encoding/hex.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { DstackError, messageChain } from '../../lib/errors/base.ts';
import type { ImageRules } from '../appraisal/known-images.ts';
import { nestedEvidence } from '../forms/nested-evidence.ts';
import { unwrap } from '../forms/unwrap.ts';
import { checkOf, type Findings, firstRefusal, isEnclave } from './check.ts';
import { isoTime } from './claims.ts';
import { type Connection, withConnection } from './connection.ts';
import { type Unmet, unmetDemands, withUnmet } from './demands.ts';
import type { Confirmed } from './examine.ts';
import { voucherOf } from './image-basis.ts';
import { LIBRARY_INPUTS } from './input-names.ts';
import { judgeSubject } from './judge-subject.ts';
import { nextSteps } from './next-steps.ts';
import { type AnswerOptions, readRequest, type Request } from './request.ts';
import { type Asked, rowsOf } from './rows.ts';
import { jsonOf, subjectOf } from './subject.ts';
import { isUndecided, summaryOf } from './summary.ts';
import type { Check, EvidenceVerdict, MeasuredApplication, Refusal } from './verdict.ts';

export interface DetailedVerdict {
  readonly verdict: EvidenceVerdict;
  /** null unless the evidence is that of a genuine machine. */
  readonly confirmed: Confirmed | null;
}

/** Facts about the source of an answer. */
export interface Origin extends Omit<Connection, 'certificate'> {
  /** False if GPUs count only where a machine vouches for them. Then a bundle of GPUs alone is unreadable. */
  readonly takesUnboundGpus?: boolean;
  /** True if the expected report data are a challenge of this verifier's. */
  readonly isReportDataFresh?: boolean;
  /** The reason for the row, if the verifier's challenge was not answered. */
  readonly withoutChallenge?: string;
}

/**
 * The one way to a verdict: command, library, page and service only present its result.
 * @param answer evidence in any form
 * @throws VerifyInputError
 */
export async function judgeAnswer(
  answer: Uint8Array,
  options: AnswerOptions,
  { takesUnboundGpus = true, isReportDataFresh = false, withoutChallenge, ...connection }: Origin = {},
): Promise<DetailedVerdict> {
  const request = readRequest(options);
  const content = unwrap(answer);
  const context = { gpus: options.gpus, takesUnboundGpus, binding: connection.ingress?.binding };
  const { found, asked: ofContent } = await judgeSubject(subjectOf(content, request, context), request);
  const asked = isReportDataFresh && ofContent === 'report data' ? 'challenge' : ofContent;
  const typed = await withImageType((await options.withContract?.(found, request)) ?? found, request.images);
  const connected = await withConnection(typed, { ...connection, certificate: options.serverCertificate }, request);
  const others = nestedEvidence(jsonOf(content)).map(({ path }) => path);
  const all = [
    ...connected.checks.filter(({ name }) => name !== 'gpus'),
    ...(found.simulated ? [{ name: 'vendor-root', tier: 'warning', value: false, refusal: null } as const] : []),
    ...(others.length > 0 ? [{ name: 'other-evidence', tier: 'none', value: others, refusal: null } as const] : []),
    ...(options.isOtherTime === true ? [timeCheck(request)] : []),
    // Programs find it as the last one.
    checkOf(connected.checks, 'gpus'),
  ];
  const details = { ...connected.details, ...(withoutChallenge === undefined ? {} : { challenge: withoutChallenge }) };
  const unmet = unmetDemands({ checks: all, details }, request.accepted, asked);
  const verdict = verdictOf(
    { ...connected, checks: withUnmet(all, unmet), details },
    asked,
    decisiveRefusal(all, unmet),
  );
  const given = { inputs: options.inputNames ?? LIBRARY_INPUTS, hasSnpMinimum: request.sevSnp.requirements !== null };
  return {
    verdict: { ...verdict, nextSteps: nextSteps(all, unmet, given) },
    confirmed: found.confirmed,
  };
}

const timeCheck = ({ now }: Request): Check => ({ name: 'time', tier: 'warning', value: isoTime(now), refusal: null });

/**
 * A check that failed says more than a demand that was not met, and a refusal more than missing collateral. Another platform
 * comes first, since it is the cause of most other failures.
 */
function decisiveRefusal(made: readonly Check[], unmet: readonly Unmet[]): Refusal | null {
  const reasons = [
    checkOf(made, 'platform').refusal,
    firstRefusal(made),
    ...unmet.map(({ refusal }) => refusal),
  ].filter((refusal) => refusal !== null);
  return reasons.find((refusal) => !isUndecided({ refusal })) ?? reasons[0] ?? null;
}

function verdictOf(findings: Findings, asked: Asked, refusal: Refusal | null): Omit<EvidenceVerdict, 'nextSteps'> {
  const { checks, confirmed, simulated, claims, imageBasis, tlsKey = null } = findings;
  const rows = rowsOf(findings, asked);
  const certificate = checks.find(({ name }) => name === 'certificate');
  return {
    accepted: refusal === null,
    refusal,
    summary: summaryOf({ refusal, checks, rows, simulated, claims }, imageBasis),
    rows,
    checks,
    simulated,
    ...(refusal === null && imageBasis !== undefined ? { imageVouchedBy: voucherOf(imageBasis) } : {}),
    application: applicationOf(confirmed, checks),
    ...(certificate === undefined
      ? {}
      : { certificate: { tier: certificate.tier, value: certificate.value, refusal: certificate.refusal } }),
    tlsKey: refusal === null ? tlsKey : null,
    gpus: refusal === null ? findings.gpus : [],
    claims,
  };
}

function applicationOf(confirmed: Confirmed | null, checks: readonly Check[]): MeasuredApplication | null {
  if (!confirmed?.appInfo || checkOf(checks, 'application-measured').tier !== 'affirming') return null;
  const { appId, composeHash, instanceId } = confirmed.appInfo;
  return { appId: hex(appId), composeHash: hex(composeHash), instanceId: hex(instanceId) };
}

/**
 * Adds whether the verified image is one for development, which lets the host log in. Only its files say so. They are
 * asked for even if the launch was verified without them, because the host chooses whether its evidence describes the image.
 */
async function withImageType(machine: Findings, images: ImageRules): Promise<Findings> {
  const { checks, details } = machine;
  const { value: hash } = checkOf(checks, 'os-image-hash');
  if (typeof hash !== 'string' || isEnclave(checks)) return machine;
  const found = (tier: Check['tier'], value: string | null, refusal: Check['refusal'] = null): Findings => ({
    ...machine,
    checks: [...checks, { name: 'image-type', tier, value, refusal }],
  });
  try {
    const isForDevelopment = (await images.isForDevelopment?.(hash)) ?? null;
    if (isForDevelopment === null) return machine;
    return isForDevelopment ? found('warning', 'development') : found('affirming', 'production');
  } catch (error) {
    if (!(error instanceof DstackError)) throw error;
    if (error instanceof AppraisalError && error.code === 'IMAGE_HASH_MISMATCH')
      return found('contraindicated', null, error);
    return { ...found('none', null), details: { ...details, imageType: messageChain(error) } };
  }
}
