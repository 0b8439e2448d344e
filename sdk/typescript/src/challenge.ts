import { createHash } from 'node:crypto';
import type { AgentConnection } from './agent-connection.js';
import { DstackError } from './dstack-error.js';
import type { AttestResponse } from './messages.js';

/** A verifier's challenge: hex as it comes in a query, or bytes. A missing one is refused like a malformed one. */
export type Challenge = string | Uint8Array | null | undefined;

const MAX_BYTES = 64;
/** The agent has one queue for each process. Strangers get a small part of it, so the process's own calls still pass. */
const MAX_IN_FLIGHT = 4;
let inFlight = 0;

/** Shared by both generations of the API. */
export async function answerChallenge(
  challenge: Challenge,
  agent: AgentConnection,
  path: string,
): Promise<AttestResponse> {
  const bytes = Buffer.from(readChallenge(challenge));
  // Under this tag, no challenge gives the report data that vouch for a key.
  const reportData = createHash('sha512').update('app-data:').update(bytes).digest('hex');
  if (inFlight >= MAX_IN_FLIGHT)
    throw new DstackError(
      'RESOURCE_EXHAUSTED',
      `${MAX_IN_FLIGHT} challenges are being answered: try again in a second`,
    );
  inFlight++;
  try {
    // A socket with fewer rights needs the challenge, and older agents read only its hash.
    const answer = await agent.call(path, { challenge: bytes.toString('hex'), report_data: reportData });
    return { attestation: answer.text('attestation') };
  } finally {
    inFlight--;
  }
}

/** Query parsers also make lists and objects of what a stranger sends. */
function readChallenge(challenge: unknown): Uint8Array {
  const digits = typeof challenge === 'string' ? /^(?:0x)?((?:[0-9a-f]{2}){1,64})$/i.exec(challenge)?.[1] : undefined;
  if (digits !== undefined) return Buffer.from(digits, 'hex');
  if (challenge instanceof Uint8Array && challenge.length >= 1 && challenge.length <= MAX_BYTES) return challenge;
  throw new DstackError('INVALID_CHALLENGE', `the challenge must be 1 to ${MAX_BYTES} bytes, in hex`);
}
