import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { boundGpusOf } from '../forms/gpu-answer.ts';
import { gpuBindingReportData } from '../gpu/binding.ts';
import { answersTo, GPU_CHALLENGE_BYTES } from './challenge.ts';
import type { ExpectedBytes } from './expected-values.ts';
import type { ExpectedGpus } from './options.ts';
import type { Request } from './request.ts';

/** Bundles of one machine: GPUs and switches may come apart. */
const MAX_BUNDLES = 8;

const usage = (message: string, cause?: unknown): Error =>
  new VerifyInputError('USAGE', message, cause === undefined ? {} : { cause });

/**
 * The GPUs that a machine must vouch for.
 * @param given the caller's own; without them they are taken from the answer
 * @throws VerifyInputError
 */
export function demandedGpus(given: ExpectedGpus | undefined, answer: unknown, request: Request): ExpectedGpus {
  const { challenge, gpus: count } = request.expected;
  const gpus = given ?? gpusOfAnswer(answer, request);
  if (challenge !== null && gpus.bundles.length > 0 && !equalBytes(challenge, gpus.challenge))
    throw usage('expected values: the challenge is not that of the option gpus');
  if (count === null) return gpus;
  if ((gpus.count ?? count) !== count) throw usage(`${count} GPUs are expected, but the option gpus has another count`);
  return { ...gpus, count };
}

/** Without a challenge of the verifier's, the answer's word for it is taken. That shows no freshness. */
function gpusOfAnswer(answer: unknown, request: Request): ExpectedGpus {
  const { bundles, bootRecord, challenge: repeated } = boundGpusOf(answer);
  const challenge = gpuChallenge(request) ?? repeated;
  if (challenge === null && bundles.length > 0)
    throw usage('name the challenge, the 32 bytes that this machine was sent');
  return { ...request.gpuTolerance, bundles, bootRecord, challenge: challenge ?? new Uint8Array(GPU_CHALLENGE_BYTES) };
}

/** @throws VerifyInputError USAGE */
export function gpuChallenge({ expected: { challenge } }: Request): Uint8Array | null {
  if (challenge === null || challenge.length === GPU_CHALLENGE_BYTES) return challenge;
  throw usage(`a challenge to GPUs is ${GPU_CHALLENGE_BYTES} bytes, not ${challenge.length}`);
}

/**
 * Expects the report data that bind these GPUs to their machine, if it gave evidence of any.
 * @throws VerifyInputError USAGE
 */
export function withGpuBinding(
  expected: ExpectedBytes,
  { challenge, sessionKeyHash, bundles, count = 1 }: ExpectedGpus,
): ExpectedBytes {
  if (expected.reportData !== null) throw usage('expected values: with gpus, the report data stand for their evidence');
  if (!Number.isInteger(count) || count < 1) throw usage('gpus: the number of GPUs is not at least 1');
  if (bundles.length > MAX_BUNDLES) throw usage(`gpus: ${bundles.length} bundles of evidence, at most ${MAX_BUNDLES}`);
  if (bundles.length === 0)
    return expected.challenge === null ? expected : { ...expected, reportData: answersTo(expected.challenge, null) };
  try {
    return { ...expected, reportData: [gpuBindingReportData(challenge, sessionKeyHash, bundles)] };
  } catch (cause) {
    throw usage('gpus: the challenge or the hash of the session key is not 32 bytes', cause);
  }
}
