import { hex } from '../../lib/encoding/hex.js';
import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import { DstackError, messageChain, orNull } from '../../lib/errors/base.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import type { ImageRules } from '../appraisal/known-images.js';
import type { Binding } from '../forms/evidence.js';
import { boundGpusOf, type UnboundGpus, unboundGpusOf } from '../forms/gpu-answer.js';
import { nestedEvidence } from '../forms/nested-evidence.js';
import { evidenceIn } from '../forms/read-evidence.js';
import { siteIn } from '../forms/site.js';
import { type Unwrapped, unwrap } from '../forms/unwrap.js';
import { allowedPlatforms } from '../platform-rules.js';
import { answersTo } from './challenge.js';
import { checkOf, type Findings, firstRefusal, isEnclave } from './check.js';
import { isoTime } from './claims.js';
import { type Connection, withConnection } from './connection.js';
import type { Confirmed } from './examine.js';
import { demandedGpus, withGpuBinding } from './gpu-demands.js';
import { voucherOf } from './image-basis.js';
import { judgeMachine } from './machine.js';
import type { ExpectedGpus } from './options.js';
import { type AnswerOptions, readRequest, type Request } from './request.js';
import { type Asked, rowsOf } from './rows.js';
import { statedData, withSite } from './site.js';
import { strictChecks } from './strict.js';
import { isUndecided, summaryOf } from './summary.js';
import { withUnboundGpus } from './unbound-gpus.js';
import type { Check, EvidenceVerdict, MeasuredApplication, Refusal } from './verdict.js';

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
  const { binding = null } = connection.ingress ?? {};
  const { found, asked: ofContent } = await judgeContent(content, request, options.gpus, takesUnboundGpus, binding);
  const asked = isReportDataFresh && ofContent === 'report data' ? 'challenge' : ofContent;
  const typed = await withImageType((await options.withContract?.(found, request)) ?? found, request.images);
  const connected = await withConnection(typed, { ...connection, certificate: options.serverCertificate }, request);
  const others = nestedEvidence(jsonOf(content));
  const all = [
    ...connected.checks.filter(({ name }) => name !== 'gpus'),
    ...(found.simulated ? [{ name: 'vendor-root', tier: 'warning', value: false, refusal: null } as const] : []),
    ...(others.length > 0 ? [{ name: 'other-evidence', tier: 'none', value: others, refusal: null } as const] : []),
    ...(options.isOtherTime === true ? [timeCheck(request)] : []),
    // Programs find it as the last one.
    checkOf(connected.checks, 'gpus'),
  ];
  const checks = request.accepted === null ? all : strictChecks(all, request.accepted, asked);
  const details = { ...connected.details, ...(withoutChallenge === undefined ? {} : { challenge: withoutChallenge }) };
  return {
    verdict: verdictOf({ ...connected, checks, details }, asked, decisiveRefusal(all, checks)),
    confirmed: found.confirmed,
  };
}

const timeCheck = ({ now }: Request): Check => ({ name: 'time', tier: 'warning', value: isoTime(now), refusal: null });

const jsonOf = (content: Unwrapped): unknown => (content.form === 'json' ? content.value : null);

async function judgeContent(
  content: Unwrapped,
  request: Request,
  given: ExpectedGpus | undefined,
  takesUnboundGpus: boolean,
  binding: Binding | null,
): Promise<{ readonly found: Findings; readonly asked: Asked }> {
  const { expected } = request;
  const { challenge, gpus: count } = expected;
  const json = jsonOf(content);
  const unbound = given === undefined ? unboundIn(json, takesUnboundGpus) : null;
  if (unbound?.isAlone === true) {
    assertOnlyGpusExpected(request);
    return { found: await withUnboundGpus(null, unbound, request), asked: 'nothing' };
  }
  const evidence = { ...evidenceIn(content), ...(binding && { binding }) };
  const isUnbound = takesUnboundGpus && unbound !== null && (count === null || boundGpusOf(json).bundles.length === 0);
  if (given !== undefined || (count !== null && !isUnbound)) {
    const gpus = demandedGpus(given, json, request);
    const found = await judgeMachine(evidence, { ...request, expected: withGpuBinding(expected, gpus) }, gpus);
    return { found, asked: given === undefined && challenge === null ? 'nothing' : 'challenge' };
  }
  const own = expected.reportData === null ? challenge : null;
  const site = own && siteIn(json);
  const answers = own && (site === null ? answersTo(own, json) : statedData(own, site));
  // Unbound GPUs must answer the challenge. Their machine need not, since services put it into its report data in many ways.
  const isDemanded = answers !== null && count === null;
  const ofMachine = isDemanded ? { ...expected, reportData: answers } : { ...expected, challenge: null };
  const judged = await judgeMachine(evidence, { ...request, expected: ofMachine }, null);
  const answered = answers === null || isDemanded ? judged : withAnswer(judged, answers);
  const machine = own === null || site === null ? answered : withSite(answered, own, site);
  const hasGpus = unbound !== null && firstRefusal(machine.checks) === null;
  return {
    found: hasGpus ? await withUnboundGpus(machine, unbound, request) : machine,
    asked: answers === null ? askedBy(expected.reportData) : 'challenge',
  };
}

/** Evidence that nobody asked for has zeros, and so has a value that was lost in decoding. They show no freshness. */
function askedBy(reportData: Request['expected']['reportData']): Asked {
  return reportData?.some((data) => data.every((byte) => byte === 0)) === true ? 'nothing' : 'report data';
}

/** Passes the check of the report data if they are one of these. */
function withAnswer(machine: Findings, answers: readonly Uint8Array[]): Findings {
  const isAnswer = (check: Check): boolean =>
    check.name === 'report-data' && answers.some((answer) => hex(answer) === check.value);
  return {
    ...machine,
    checks: machine.checks.map((check) => (isAnswer(check) ? { ...check, tier: 'affirming' } : check)),
  };
}

function unboundIn(json: unknown, areTaken: boolean): UnboundGpus | null {
  if (areTaken) return unboundGpusOf(json);
  const unbound = orNull(VerifyInputError, () => unboundGpusOf(json));
  return unbound?.isAlone === false ? unbound : null;
}

function assertOnlyGpusExpected({ expected }: Request): void {
  const { reportData, appId, composeHash, osImageHash, kmsRoot, device, mrAggregated, challenge, gpus } = expected;
  const ofMachine = [
    reportData,
    appId,
    composeHash,
    osImageHash,
    kmsRoot,
    device,
    mrAggregated,
    allowedPlatforms(expected),
  ];
  if (ofMachine.every((value) => value === null) && (challenge === null || gpus !== null)) return;
  throw new VerifyInputError(
    'USAGE',
    'this is evidence of GPUs alone: it has no application, image, platform, device id or report data, and a challenge needs the number of GPUs',
  );
}

/**
 * A check that failed says more than a demand that was not met, and a refusal more than missing collateral. Another platform
 * comes first, since it is the cause of most other failures.
 */
function decisiveRefusal(made: readonly Check[], demanded: readonly Check[]): Refusal | null {
  const unmet = demanded.flatMap((check, at) => (check === made[at] ? [] : [check.refusal]));
  const reasons = [checkOf(made, 'platform').refusal, firstRefusal(made), ...unmet].filter(
    (refusal) => refusal !== null,
  );
  return reasons.find((refusal) => !isUndecided({ refusal })) ?? reasons[0] ?? null;
}

function verdictOf(findings: Findings, asked: Asked, refusal: Refusal | null): EvidenceVerdict {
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
