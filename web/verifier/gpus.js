import { bytesOfHex } from '../../src/attestation/forms/byte-text.ts';
import { gpusInAnswer, judgeGpus, nvidiaRoots, parseGpuBundle } from '../../src/attestation/index.ts';
import { parseReport } from '../../src/attestation/gpu/report.ts';
import { readRoot } from '../../src/attestation/roots/given-roots.ts';
import { messageChain } from '../../src/lib/errors/base.ts';
import { VerificationError } from '../../src/lib/errors/verification-error.ts';

/** Unlike the command, the page checks GPUs that the machine vouches for without being asked. */
export function withGpus(answer, options) {
  const devices = gpusInAnswer(answer).bundles.flatMap(parseGpuBundle);
  if (devices.length === 0) return options;
  const { challenge: _challenge, reportData: _reportData, ...expected } = options.expected;
  const challenge = challengeOf(options.expected);
  return { ...options, expected: { gpus: devices.length, ...expected, ...(challenge === null ? {} : { challenge }) } };
}

/** With GPUs, either field takes the challenge. */
function challengeOf({ challenge, reportData }) {
  if (challenge !== undefined && reportData !== undefined)
    throw new Error('enter a challenge or report data, not both');
  const text = challenge ?? reportData;
  if (text === undefined) return null;
  const bytes = bytesOfHex(text.trim());
  if (bytes?.length !== 32) throw new Error('a challenge to GPUs is 64 hex digits');
  return bytes;
}

/** Judges evidence of GPUs without their machine. Returns what the page shows. */
export async function judgeGpuFile({ bundle, nonce }, count, { at, sources, expected, roots }) {
  try {
    const evidence = parseGpuBundle(bundle);
    const wanted = challengeOf(expected);
    const verdict = await judgeGpus(evidence, {
      now: at.getTime() / 1000,
      // Without an expected nonce, the devices must at least agree on one.
      nonce: wanted ?? nonce ?? parseReport(evidence[0].report).nonce,
      roots: nvidiaRoots(),
      extraRoots: roots.map((file) => readRoot(file, 'a root').raw),
      expectedGpus: count,
      answers: sources.gpus,
    });
    return answerOf(verdict, wanted !== null, roots.length > 0);
  } catch (error) {
    if (!(error instanceof VerificationError)) throw error;
    const reason = `The evidence is not genuine, or not acceptable (${error.code}).`;
    return { headline: [`Refused: ${messageChain(error)}`], reason, state: 'refused' };
  }
}

function answerOf({ verified, devices, failures }, isFresh, hasOwnRoots) {
  const gpus = devices.filter(({ kind }) => kind === 'gpu').length;
  const isComplete = verified && isFresh;
  const noun = gpus === 1 ? 'GPU' : 'GPUs';
  const what = hasOwnRoots ? `${noun} that NVIDIA or your root certificates vouch for` : `genuine NVIDIA ${noun}`;
  return {
    headline: [`${gpus} ${what}${isComplete ? '' : ', not everything was checked'}`],
    reason:
      failures.length === 0 ? '' : `${failures.length} answers of NVIDIA are missing: ${messageChain(failures[0])}`,
    state: isComplete ? 'accepted' : 'unproven',
    rows: rowsOf(devices, isFresh),
    claims: { devices },
  };
}

function rowsOf(devices, isFresh) {
  const every = (isChecked) => (devices.every(isChecked) ? 'passed' : 'not checked');
  const models = [...new Set(devices.map(({ hwModel, driverVersion }) => `${hwModel} ${driverVersion ?? ''}`.trim()))];
  return [
    { name: 'hardware', result: 'passed', detail: models.join(', ') },
    { name: 'nonce', result: isFresh ? 'passed' : 'not checked', detail: 'made for your request, and not an old copy' },
    {
      name: 'firmware',
      result: every(({ measurements }) => measurements.result !== 'unchecked'),
      detail: 'as NVIDIA published it',
    },
    { name: 'revocation', result: every(({ revocation }) => revocation !== 'unchecked'), detail: 'no key is revoked' },
    {
      name: 'in one machine',
      result: 'not checked',
      detail: 'a GPU does not prove which machine it is plugged into, nor that confidential computing is on',
    },
  ];
}
