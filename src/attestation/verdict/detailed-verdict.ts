import { DEFAULT_AMD_KDS_URL } from '../certificate-fetcher.js';
import { type ImageRules, NO_KNOWN_IMAGES } from '../appraisal/known-images.js';
import { ANY_MEASUREMENT, type AppraisalPolicy, STRICT_POLICY } from '../appraisal/policy.js';
import { VerifierCache } from '../evidence/verifier-cache.js';
import type { Evidence } from '../forms/evidence.js';
import { readEvidence } from '../forms/read-evidence.js';
import { assignRoots, candidateRoots, type ExplicitRoot, explicitRootsOf, readRoot } from '../roots/given-roots.js';
import { readAmdFiles } from '../sev-snp/given-files.js';
import { readSnpTcbRequirements } from '../sev-snp/tcb-requirements.js';
import type { SnpInputs } from '../sev-snp/verify.js';
import { NO_SOURCES, type Sources } from '../sources.js';
import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import { CollateralError } from '../../lib/errors/collateral-error.js';
import { readOrThrow } from '../../lib/errors/format-error.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { hex } from '../../lib/encoding/hex.js';
import { certificateCheck } from './certificate.js';
import { answersTo } from './challenge.js';
import { checksOfUnverified } from './check.js';
import { type Confirmed, examine, type Examination } from './examine.js';
import { demandedGpus, gpuBinding, judgeMachineGpus } from './gpus.js';
import { bindingCheck, expectedChecks } from './expected.js';
import { type ExpectedBytes, readExpected } from './expected-values.js';
import type { Expected, ExpectedGpus, JudgeOptions } from './options.js';
import type { Check, EvidenceVerdict, MeasuredApplication, Refusal } from './verdict.js';

export interface DetailedVerdict {
  readonly verdict: EvidenceVerdict;
  /** null unless the evidence is genuine. */
  readonly confirmed: Confirmed | null;
}

/** `judgeEvidence`, with what the verdict was made from. Not part of the library. */
export async function judgeInDetail(evidence: Uint8Array, options: JudgeOptions): Promise<DetailedVerdict> {
  const request = readOptions(options, evidence);
  const found = readEvidence(evidence);
  try {
    const confirmed = await verifyUnderAny(examine(found), request);
    return { verdict: await verdictOn(confirmed, found, request), confirmed };
  } catch (error) {
    if (!isRefusal(error)) throw error;
    const verdict = {
      accepted: false,
      refusal: error,
      checks: checksOfUnverified(error),
      application: null,
      gpus: [],
      claims: {},
    };
    return { verdict, confirmed: null };
  }
}

interface Request {
  /** Unix seconds. */
  readonly now: number;
  readonly sources: Sources;
  readonly explicit: readonly ExplicitRoot[];
  readonly sevSnp: Required<SnpInputs>;
  readonly policy: AppraisalPolicy;
  readonly expected: ExpectedBytes;
  readonly images: ImageRules;
  readonly gpus: ExpectedGpus | null;
}

function readOptions(
  {
    at,
    sources = NO_SOURCES,
    roots = [],
    amdCertificates = [],
    sevSnpTcbRequirements: requirements,
    tcb = {},
    expected = {},
    images = NO_KNOWN_IMAGES,
    gpus,
  }: JudgeOptions,
  evidence: Uint8Array,
): Request {
  const now = at instanceof Date ? at.getTime() / 1000 : Number.NaN;
  if (Number.isNaN(now)) throw new VerifyInputError('USAGE', 'the time to judge at is not a valid Date');
  return {
    now,
    sources,
    explicit: assignRoots(roots.map((root, i) => readRoot(root, `root ${i + 1}`))),
    sevSnp: {
      files: readAmdFiles(amdCertificates, roots),
      requirements:
        requirements === undefined
          ? null
          : readOrThrow(
              () => readSnpTcbRequirements(requirements),
              (reason) => new VerifyInputError('USAGE', `sevSnpTcbRequirements ${reason}`),
            ),
    },
    policy: { ...STRICT_POLICY, ...tcb, measurements: ANY_MEASUREMENT, insecureAllowDebug: false },
    expected: expectedOf(expected, gpus, evidence),
    images,
    gpus: demandedGpus(gpus, expected),
  };
}

/** The expected values, with the report data that a challenge or evidence of GPUs stands for. */
function expectedOf(expected: Expected, gpus: ExpectedGpus | undefined, evidence: Uint8Array): ExpectedBytes {
  const read = readExpected(expected);
  const { challenge } = read;
  const bound = gpus === undefined ? {} : gpuBinding(gpus, expected);
  if (gpus === undefined || bound.reportData === undefined)
    return challenge === null ? read : { ...read, reportData: answersTo(challenge, evidence) };
  if (challenge !== null && !equalBytes(challenge, gpus.challenge))
    throw new VerifyInputError('USAGE', 'expected values: the challenge is not that of the option gpus');
  return { ...read, reportData: readExpected(bound).reportData };
}

async function verdictOn(
  confirmed: Confirmed,
  { binding, certificates = [] }: Evidence,
  { policy, sevSnp, expected, images, gpus: expectedGpus, now, sources, explicit }: Request,
): Promise<EvidenceVerdict> {
  const hasMinimum = confirmed.launch?.kind === 'sev-snp' && sevSnp.requirements !== null;
  const appraisal = confirmed.appraise(hasMinimum ? { ...policy, acceptedTcbStatuses: ['UpToDate'] } : policy);
  const bound = bindingCheck(binding, confirmed);
  const certificate = certificateCheck(certificates, now);
  const ofMachine: readonly Check[] = [
    ...appraisal.claims,
    bound.refusal === null && certificate?.tier === 'contraindicated' ? { ...bound, ...certificate } : bound,
    ...(await expectedChecks(expected, confirmed, {
      claims: appraisal.claims,
      images,
      vouchesForGpus: expectedGpus !== null,
    })),
  ];
  const extraRoots = explicitRootsOf('gpu', explicit).map(({ raw }) => raw);
  const { check: ofGpus, gpus } = await judgeMachineGpus(expectedGpus, confirmed, {
    now,
    sources,
    extraRoots,
    ofMachine,
  });
  const checks = [...ofMachine, ofGpus];
  const refusal = checks.find((check) => check.refusal !== null)?.refusal ?? null;
  const application = applicationOf(confirmed, checks);
  return {
    accepted: refusal === null,
    refusal,
    checks,
    application,
    ...(certificate === null ? {} : { certificate }),
    gpus,
    claims: confirmed.claims,
  };
}

function applicationOf({ appInfo }: Confirmed, checks: readonly Check[]): MeasuredApplication | null {
  const isMeasured = checks.some(({ name, tier }) => name === 'application-measured' && tier === 'affirming');
  if (appInfo === null || !isMeasured) return null;
  const { appId, composeHash, instanceId } = appInfo;
  return { appId: hex(appId), composeHash: hex(composeHash), instanceId: hex(instanceId) };
}

/**
 * Verifies under the first anchor that accepts the evidence. When none does, throws the error of the most promising
 * one.
 */
async function verifyUnderAny(
  examination: Examination,
  { explicit, now, sources, sevSnp }: Request,
): Promise<Confirmed> {
  const { collateral, certificates, amdKdsUrl = DEFAULT_AMD_KDS_URL } = sources;
  const options = { now, collateral, certificates, amdKdsUrl, sevSnp, cache: new VerifierCache() };
  let reason: unknown = null;
  for (const roots of candidateRoots(examination.anchors, explicit)) {
    try {
      return await examination.verify({ ...options, roots });
    } catch (error) {
      reason ??= error;
    }
  }
  throw reason;
}

function isRefusal(error: unknown): error is Refusal {
  return error instanceof VerificationError || error instanceof AppraisalError || error instanceof CollateralError;
}
