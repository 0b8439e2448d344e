import { createHash } from 'node:crypto';
import { isUint8Array } from 'node:util/types';
import type { AgentConnection } from './agent-connection.ts';
import { DstackError } from './dstack-error.ts';
import type { AttestResponse } from './messages.ts';
import { holds } from './results.ts';

/** A verifier's challenge: hex as it comes in a query, or bytes. A missing one is refused, because evidence without it could be old. */
export type Challenge = string | Uint8Array | null | undefined;

export const ASK_FOR_CHALLENGE = 'ask for /attestation?challenge=1234, with random digits in place of 1234';

const MAX_BYTES = 64;
/** Strangers may have only this many calls waiting, so that the application's own calls still pass. */
const MAX_IN_FLIGHT = 4;
let inFlight = 0;

/** Shared by both generations of the API. */
export async function answerChallenge(
  challenge: Challenge,
  agent: AgentConnection,
  path: string,
): Promise<AttestResponse> {
  const bytes = Buffer.from(readChallenge(challenge));
  return inOnePlace(() => attestChallenge(bytes, agent, path));
}

/** Runs a stranger's call in one of the few places. */
export async function inOnePlace<T>(call: () => Promise<T>): Promise<T> {
  if (inFlight >= MAX_IN_FLIGHT)
    throw new DstackError(
      'RESOURCE_EXHAUSTED',
      `${MAX_IN_FLIGHT} challenges are being answered: try again in a second`,
    );
  inFlight++;
  try {
    return await call();
  } finally {
    inFlight--;
  }
}

export async function attestChallenge(
  challenge: Uint8Array,
  agent: AgentConnection,
  path: string,
): Promise<AttestResponse> {
  const bytes = Buffer.from(challenge);
  const hash = (tag: string): string => createHash('sha512').update(tag).update(bytes).digest('hex');
  // A socket with fewer rights needs the challenge, and upstream's agent reads only its hash.
  const answer = await agent.callForStranger(path, {
    challenge: bytes.toString('hex'),
    report_data: hash('dstack-challenge:'),
  });
  // Verifiers accept either tag.
  if (!['dstack-challenge:', 'app-data:'].some((tag) => holds(answer.bytes('attestation'), hash(tag))))
    answer.invalid('attestation', 'evidence over the challenge');
  return { attestation: answer.text('attestation') };
}

/** Query parsers also make lists and objects of what a stranger sends. */
export function readChallenge(challenge: unknown): Uint8Array {
  const digits = typeof challenge === 'string' ? /^(?:0x)?((?:[0-9a-f]{2}){1,64})$/i.exec(challenge)?.[1] : undefined;
  if (digits !== undefined) return Buffer.from(digits, 'hex');
  if (isUint8Array(challenge) && challenge.length >= 1 && challenge.length <= MAX_BYTES) return challenge;
  throw new DstackError(
    'INVALID_CHALLENGE',
    `the challenge must be 1 to ${MAX_BYTES} bytes, in hex: ${ASK_FOR_CHALLENGE}`,
  );
}
