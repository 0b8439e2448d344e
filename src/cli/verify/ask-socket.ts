import { randomBytes } from 'node:crypto';
import { stat } from 'node:fs/promises';
import { MAX_INPUT_BYTES } from '../../attestation/forms/read-evidence.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { callUrl } from '../call-url.js';
import { ANSWER_MS, CHALLENGE_BYTES, NO_GPUS, refusalOf, type ServerEvidence } from './ask-url.js';

export async function isSocket(path: string): Promise<boolean> {
  return (await stat(path).catch(() => null))?.isSocket() ?? false;
}

/** Asks the guest agent of this machine for evidence over a challenge of our own. @throws CommandError UNAVAILABLE */
export async function askSocket(socket: string, withGpus: boolean): Promise<ServerEvidence> {
  const challenge = randomBytes(CHALLENGE_BYTES);
  const hex = challenge.toString('hex');
  const answer = await callUrl(new URL('http://localhost/v1/Attest'), {
    message: withGpus ? { gpu_challenge: hex, include_boottime_gpu_evidence: true } : { report_data: hex },
    socket,
    timeoutMs: ANSWER_MS,
    maxAnswer: MAX_INPUT_BYTES,
  });
  if (withGpus && NO_GPUS.includes(answer.status)) return askSocket(socket, false);
  if (answer.status !== 200) throw new CommandError('UNAVAILABLE', `${socket} gives no evidence: ${refusalOf(answer)}`);
  return { evidence: answer.body, challenge, fresh: { reportData: challenge }, certificate: null, isLocal: true };
}
