// What a stranger asks of `GET /attestation`.
import { ASK_FOR_CHALLENGE, readChallenge } from './challenge.ts';
import { DstackError } from './dstack-error.ts';

export type Question =
  | { readonly challenge: Uint8Array; readonly gpus: boolean }
  | { readonly challenge: null; readonly gpus: false };

const PARAMETERS = ['challenge', 'gpus'];
/** The evidence would hold none of these, and the caller might believe that it does. */
const DEMANDS = ['nonce', 'reportdata', 'userdata'];
const GPU_CHALLENGE_BYTES = 32;

const mistake = (problem: string): DstackError => new DstackError('INVALID_CHALLENGE', problem);

/**
 * Other parameters pass, since links gain them.
 * @throws DstackError INVALID_CHALLENGE, which repeats nothing of the query
 */
export function readQuery(text: string): Question {
  const query = new URLSearchParams(text);
  for (const name of query.keys()) {
    const word = name.replace(/[_-]|\[.*/gs, '').toLowerCase();
    if (DEMANDS.includes(word))
      throw mistake(`this URL takes no nonce, report_data or user_data: ${ASK_FOR_CHALLENGE}`);
    if (PARAMETERS.includes(word) && name !== word) throw mistake(`the parameter must be spelt ${word}`);
  }
  // A parameter that is given twice is malformed.
  const [digits, gpus = 'false'] = PARAMETERS.map((name) => (query.has(name) ? query.getAll(name).join() : undefined));
  if (gpus !== 'true' && gpus !== 'false') throw mistake('gpus must be true or false');
  const challenge = digits === undefined ? null : readChallenge(digits);
  if (gpus === 'false') return { challenge, gpus: false };
  if (challenge?.length !== GPU_CHALLENGE_BYTES)
    throw mistake(`gpus=true needs a challenge of ${GPU_CHALLENGE_BYTES} bytes`);
  return { challenge, gpus: true };
}
