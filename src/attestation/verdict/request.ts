import { readOrThrow } from '../../lib/errors/format-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { type ImageRules, NO_KNOWN_IMAGES } from '../appraisal/known-images.ts';
import { ANY_MEASUREMENT, type AppraisalPolicy, STRICT_POLICY } from '../appraisal/policy.ts';
import type { VerifierCache } from '../evidence/verifier-cache.ts';
import { assignRoots, type ExplicitRoot, readRoot } from '../roots/given-roots.ts';
import { readAmdFiles } from '../sev-snp/given-files.ts';
import { readSnpTcbRequirements } from '../sev-snp/tcb-requirements.ts';
import type { SnpInputs } from '../sev-snp/verify.ts';
import { NO_SOURCES, type Sources } from '../sources.ts';
import type { TrustRoots } from '../trust-roots.ts';
import { isAdvisory, isStatus, readAccepted } from './accepted-names.ts';
import type { Findings } from './check.ts';
import { type ExpectedBytes, readExpected } from './expected-values.ts';
import type { InputNames } from './input-names.ts';
import type { ExpectedGpus, JudgeOptions, TcbPolicy } from './options.ts';

/** The roots and caches that a service keeps between verdicts. */
export interface Engine {
  readonly roots: TrustRoots;
  readonly cache: VerifierCache;
}

/** The library's options, and those of the command, the page and the service. */
export interface AnswerOptions extends JudgeOptions {
  /** Deviations of GPUs that are accepted, in the words of `--gpu-tolerate`. */
  readonly gpuTolerate?: readonly string[];
  /** The content of the expected `app-compose.json`. If it pins a KMS, no root needs to be expected. */
  readonly composeFile?: Uint8Array | undefined;
  /** The words for a verdict's next steps; by default those of the library. */
  readonly inputNames?: InputNames;
  /** With one, `roots` count only for GPUs. */
  readonly engine?: Engine;
  /** True when `at` is not the present, which the verdict then says. */
  readonly isOtherTime?: boolean;
  /** Compares the machine with a contract. Only the command has one, since no other verifier reads a chain. */
  readonly withContract?: (machine: Findings, request: Request) => Promise<Findings>;
}

export type GpuTolerance = Pick<ExpectedGpus, 'allowSignersOnHold' | 'allowTrailingZeros' | 'toleratedMeasurements'>;

/** `AnswerOptions`, checked and decoded. */
export interface Request {
  /** Unix seconds. */
  readonly now: number;
  readonly sources: Sources;
  readonly explicit: readonly ExplicitRoot[];
  readonly engine: Engine | null;
  readonly sevSnp: Required<SnpInputs>;
  readonly policy: AppraisalPolicy;
  readonly expected: ExpectedBytes;
  readonly images: ImageRules;
  readonly composeFile: Uint8Array | null;
  /** The findings that the verifier or the expect file accepts by name. */
  readonly accepted: readonly string[];
  readonly gpuTolerance: GpuTolerance;
  /** Accepts GPUs that the machine does not vouch for. */
  readonly allowUnboundGpus: boolean;
}

/** @throws VerifyInputError */
export function readRequest(options: AnswerOptions): Request {
  const {
    at,
    sources = NO_SOURCES,
    roots = [],
    amdCertificates = [],
    tcb = {},
    accept = [],
    gpuTolerate = [],
  } = options;
  const now = Object.prototype.toString.call(at) === '[object Date]' ? at.getTime() / 1000 : Number.NaN;
  if (Number.isNaN(now)) throw new VerifyInputError('USAGE', 'the time to judge at is not a valid Date');
  const expected = readExpected(options.expected ?? {});
  const accepted = [...readAccepted(accept, 'accept'), ...expected.accept];
  if (gpuTolerate.length > 0 && expected.gpus === null)
    throw new VerifyInputError('USAGE', 'deviations of GPUs are tolerated, but no number of GPUs is expected');
  return {
    now,
    sources,
    explicit: assignRoots(roots.map((root, i) => readRoot(root, `root ${i + 1}`))),
    engine: options.engine ?? null,
    sevSnp: { files: readAmdFiles(amdCertificates, roots), requirements: snpRequirements(options) },
    policy: {
      ...STRICT_POLICY,
      ...namedTcb(tcb, accepted),
      minimumTcbEvaluationNumber: Math.max(tcb.minimumTcbEvaluationNumber ?? 0, expected.minimumTcbEvaluationNumber),
      measurements: ANY_MEASUREMENT,
      insecureAllowDebug: false,
    },
    expected,
    images: options.images ?? NO_KNOWN_IMAGES,
    composeFile: options.composeFile ?? null,
    accepted,
    gpuTolerance: gpuTolerance(gpuTolerate),
    allowUnboundGpus: gpuTolerate.includes('unbound'),
  };
}

/** Only names count: neither a grace period nor the blanket `ANY_TCB` does. */
function namedTcb(tcb: TcbPolicy, accepted: readonly string[]): TcbPolicy {
  const { acceptedTcbStatuses: statuses = [], acceptedAdvisoryIds: advisories = [] } = tcb;
  const names = advisories === 'any' ? { statuses: [], advisories: [] } : { statuses, advisories };
  return {
    acceptedTcbStatuses: ['UpToDate', ...names.statuses, ...accepted.filter(isStatus)],
    acceptedAdvisoryIds: [...names.advisories, ...accepted.filter(isAdvisory)],
    tcbGraceSeconds: 0,
  };
}

function snpRequirements({ sevSnpTcbRequirements: list }: JudgeOptions): Request['sevSnp']['requirements'] {
  if (list === undefined) return null;
  return readOrThrow(
    () => readSnpTcbRequirements(list),
    (reason) => new VerifyInputError('USAGE', `sevSnpTcbRequirements ${reason}`),
  );
}

function gpuTolerance(words: readonly string[]): GpuTolerance {
  const indices = words.filter((word) => !['signer-on-hold', 'trailing-zeros', 'unbound'].includes(word));
  if (!indices.every((word) => /^\d{1,3}$/.test(word)))
    throw new VerifyInputError(
      'USAGE',
      'a tolerated deviation of GPUs is the index of a measurement, signer-on-hold, trailing-zeros or unbound',
    );
  return {
    toleratedMeasurements: indices.map(Number),
    allowSignersOnHold: words.includes('signer-on-hold'),
    allowTrailingZeros: words.includes('trailing-zeros'),
  };
}
