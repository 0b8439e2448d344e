// The library's entry points. Their declarations must not reach types of Node, which browsers lack.
import { judgeAnswer } from '../verdict/judge-answer.ts';
import type { Input, JudgeOptions } from '../verdict/options.ts';
import type { EvidenceVerdict } from '../verdict/verdict.ts';
import { bytesOf } from './arguments.ts';
import { checkedOptions } from './judge-options.ts';

/**
 * Judges evidence of any kind, a TDX or SGX quote, an SEV-SNP report, an NSM document or a versioned attestation, in any
 * form in which the services hand it out. Refused evidence gets a verdict too: look at `accepted`.
 * @throws VerifyInputError INPUT_UNREADABLE for bytes that are no evidence or no root, USAGE for wrong options
 */
export async function judgeEvidence(evidence: Input, options: JudgeOptions): Promise<EvidenceVerdict> {
  const answer = bytesOf(evidence, 'the evidence');
  return (await judgeAnswer(answer, checkedOptions(options), { takesUnboundGpus: false })).verdict;
}

/**
 * Like `judgeEvidence`, but returns only if the evidence is accepted.
 * @throws VerificationError, AppraisalError, CollateralError for refused evidence
 * @throws VerifyInputError as `judgeEvidence`
 */
export async function verifyEvidence(evidence: Input, options: JudgeOptions): Promise<EvidenceVerdict> {
  return ifAccepted(await judgeEvidence(evidence, options));
}

/** @throws the verdict's refusal, whose message then ends with the next steps */
export function ifAccepted(verdict: EvidenceVerdict): EvidenceVerdict {
  const { refusal, nextSteps } = verdict;
  if (refusal === null) return verdict;
  refusal.message = [refusal.message, nextSteps.join(' ')].filter(Boolean).join('. ');
  throw refusal;
}
