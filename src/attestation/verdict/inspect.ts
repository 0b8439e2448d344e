import { readEvidence } from '../forms/read-evidence.ts';
import { checkOf, type Findings, firstRefusal } from './check.ts';
import { judgeMachine } from './machine.ts';
import type { Expected, TcbPolicy } from './options.ts';
import { type AnswerOptions, readRequest } from './request.ts';
import type { Refusal } from './verdict.ts';

export interface Inspection extends Findings {
  /** null if the evidence is genuine, has acceptable firmware, and has the values that were expected. */
  readonly refusal: Refusal | null;
}

export interface InspectOptions extends Omit<AnswerOptions, 'accept' | 'expected' | 'gpus' | 'serverCertificate'> {
  readonly expected?: Pick<Expected, 'reportData' | 'gcpProjects'>;
  /** Unlike a verdict, an inspection takes a grace period and `any` advisory, as a KMS does. */
  readonly tcb?: TcbPolicy;
}

/**
 * Verifies one machine's evidence for a caller that decides by rules of its own, such as `dstack doctor` and upstream's
 * `POST /verify`. This is no verdict: it demands no application, image or challenge.
 * @throws VerifyInputError
 */
export async function inspectEvidence(evidence: Uint8Array, options: InspectOptions): Promise<Inspection> {
  const request = readRequest(options);
  const policy = { ...request.policy, ...options.tcb };
  const found = await judgeMachine(readEvidence(evidence), { ...request, policy }, null);
  return { ...found, refusal: checkOf(found.checks, 'platform').refusal ?? firstRefusal(found.checks) };
}
