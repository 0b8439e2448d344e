// Each kind of subject has one function here, which names what proves that its evidence is fresh.
import { hex } from '../../lib/encoding/hex.ts';
import type { UnboundGpus } from '../forms/gpu-answer.ts';
import { checkOf, type Findings, firstRefusal } from './check.ts';
import type { ExpectedBytes } from './expected-values.ts';
import { withGpuBinding } from './gpu-demands.ts';
import { judgeMachine } from './machine.ts';
import type { Request } from './request.ts';
import type { Asked } from './rows.ts';
import { statedData, withSite } from './site.ts';
import type { GpusAlone, Machine, MachineWithGpus, SiteStatement, Subject } from './subject.ts';
import { isUndecided } from './summary.ts';
import { withUnboundGpus } from './unbound-gpus.ts';
import type { Check } from './verdict.ts';

export interface Judged {
  readonly found: Findings;
  /** The proof of freshness that the check `report-data` has looked for. */
  readonly asked: Asked;
}

export function judgeSubject(subject: Subject, request: Request): Promise<Judged> {
  switch (subject.kind) {
    case 'machine':
      return judgePlainMachine(subject, request);
    case 'machine with GPUs':
      return judgeMachineWithGpus(subject, request);
    case 'GPUs alone':
      return judgeGpusAlone(subject, request);
    case 'site':
      return judgeSite(subject, request);
  }
}

/** A machine is fresh if its report data answer the challenge, or are those that the verifier names. */
async function judgePlainMachine({ evidence, answers, unboundGpus }: Machine, request: Request): Promise<Judged> {
  const { reportData, gpus: count } = request.expected;
  // Expected GPUs that are unbound must answer the challenge. Their machine may show its freshness in another way, since
  // services put the challenge into its report data in many ways.
  const mustAnswer = answers !== null && count === null;
  const demand = mustAnswer ? { reportData: answers } : { challenge: null };
  const machine = await judgeMachine(evidence, expecting(request, demand), null);
  const hasAnswered = answers?.some((answer) => hex(answer) === checkOf(machine.checks, 'report-data').value) === true;
  return {
    found: await withGpusBeside(hasAnswered ? withFreshness(machine) : machine, unboundGpus, request),
    asked: answers === null ? askedBy(reportData) : 'challenge',
  };
}

/** A machine and its GPUs are fresh if its report data bind their evidence to a challenge that is the verifier's own. */
async function judgeMachineWithGpus(subject: MachineWithGpus, request: Request): Promise<Judged> {
  const { evidence, gpus, hasOwnChallenge } = subject;
  const found = await judgeMachine(evidence, expecting(request, withGpuBinding(request.expected, gpus)), gpus);
  return { found, asked: hasOwnChallenge ? 'challenge' : 'nothing' };
}

/** GPUs alone are fresh if each has signed the challenge as its nonce. */
async function judgeGpusAlone({ gpus }: GpusAlone, request: Request): Promise<Judged> {
  const found = await withUnboundGpus(null, gpus, request);
  const { refusal } = checkOf(found.checks, 'gpus');
  // The nonce is compared before anything is looked up.
  const hasAnswered = request.expected.challenge !== null && (refusal === null || isUndecided({ refusal }));
  return hasAnswered ? { found: withFreshness(found), asked: 'challenge' } : { found, asked: 'nothing' };
}

/** A site is fresh if its report data are those of a statement whose tree has the challenge in it. */
async function judgeSite({ evidence, site, challenge, unboundGpus }: SiteStatement, request: Request): Promise<Judged> {
  const machine = await judgeMachine(evidence, expecting(request, { reportData: statedData(challenge, site) }), null);
  return { found: await withGpusBeside(withSite(machine, challenge, site), unboundGpus, request), asked: 'challenge' };
}

function expecting(request: Request, values: Partial<ExpectedBytes>): Request {
  return { ...request, expected: { ...request.expected, ...values } };
}

/** Nothing is looked up for a machine that is refused. */
async function withGpusBeside(machine: Findings, gpus: UnboundGpus | null, request: Request): Promise<Findings> {
  return gpus === null || firstRefusal(machine.checks) !== null ? machine : withUnboundGpus(machine, gpus, request);
}

/** Evidence that nobody asked for has zeros, and so has a value that was lost in decoding. They show no freshness. */
function askedBy(reportData: ExpectedBytes['reportData']): Asked {
  return reportData?.some((data) => data.every((byte) => byte === 0)) === true ? 'nothing' : 'report data';
}

function withFreshness(found: Findings): Findings {
  const passed = (check: Check): Check => (check.name === 'report-data' ? { ...check, tier: 'affirming' } : check);
  return { ...found, checks: found.checks.map(passed) };
}
