import { stat } from 'node:fs/promises';
import { MAX_INPUT_BYTES } from '../../attestation/forms/read-evidence.js';
import { newChallenge } from '../../attestation/verdict/challenge.js';
import { type DetailedVerdict, judgeAnswer } from '../../attestation/verdict/judge-answer.js';
import { ANSWER_MS, NO_GPUS, refusalOf } from '../../attestation/verdict/judge-url.js';
import type { AnswerOptions } from '../../attestation/verdict/request.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { callUrl, type UrlAnswer } from '../call-url.js';
import type { AgentRequestOf } from '../../client/messages.js';

export async function isSocket(path: string): Promise<boolean> {
  return (await stat(path).catch(() => null))?.isSocket() ?? false;
}

/** Asks the guest agent of this machine for evidence over a challenge of our own. @throws CommandError UNAVAILABLE */
export async function judgeSocket(socket: string, options: AnswerOptions): Promise<DetailedVerdict> {
  const challenge = Buffer.from(newChallenge());
  const hex = challenge.toString('hex');
  const attest = (message: AgentRequestOf<'v1/Attest'>): Promise<UrlAnswer> =>
    callUrl(new URL('http://localhost/v1/Attest'), {
      message,
      socket,
      timeoutMs: ANSWER_MS,
      maxAnswer: MAX_INPUT_BYTES,
    });
  const ofGpus =
    options.expected?.gpus === undefined
      ? null
      : await attest({ gpu_challenge: hex, include_boottime_gpu_evidence: true });
  const answer = ofGpus === null || NO_GPUS.includes(ofGpus.status) ? await attest({ report_data: hex }) : ofGpus;
  if (answer.status !== 200) throw new CommandError('UNAVAILABLE', `${socket} gives no evidence: ${refusalOf(answer)}`);
  // A machine that lacks the expected GPUs is refused for that.
  const fresh = answer === ofGpus ? { challenge } : ofGpus === null ? { reportData: challenge } : {};
  const origin = { takesUnboundGpus: false, isReportDataFresh: true };
  return judgeAnswer(answer.body, { ...options, expected: { ...options.expected, ...fresh } }, origin);
}
