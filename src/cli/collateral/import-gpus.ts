import { recordedGpuQuestion } from '../../attestation/gpu/recorded-answers.ts';
import type { RecordedAnswer } from '../../attestation/recording.ts';
import { DstackError, orNull } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { GPUS_FILE, loadGpuResponses, saveGpuResponses } from '../../verifier/collateral/gpu-store.ts';
import type { CommandIo } from '../command-io.ts';
import { orNothing } from './command.ts';
import { gpuAnswerName, gpuRootsAmong, type VerifiedGpuAnswer, verifyGpuAnswer } from './gpus.ts';
import type { Destination } from './import-published.ts';

/** One for each GPU, and a few for each version of firmware. */
const MAX_ANSWERS = 512;

/**
 * Checks reference measurements and OCSP answers for import into a cache directory.
 * @returns writes them, together with earlier ones that still verify
 * @throws VerificationError, CollateralError for one that does not verify; CollateralError COLLATERAL_REJECTED for one
 *   that is older than the present one, and for too many
 */
export async function importableGpuAnswers(
  entries: readonly RecordedAnswer[],
  { cacheDir, explicit }: Destination,
  io: CommandIo,
): Promise<() => Promise<void>> {
  if (entries.length === 0) return async () => undefined;
  const extraRoots = gpuRootsAmong(explicit);
  const arriving = entries.map((entry) => verifyGpuAnswer(entry, extraRoots, io.now()));
  const report = (reason: string): void => io.err(`${GPUS_FILE} is replaced: ${reason}`);
  const present = await orNothing(() => loadGpuResponses(cacheDir), report);
  const good = present.flatMap((entry) => stillGood(entry, extraRoots, io.now()) ?? []);
  const kept = new Map(good.map((answer) => [answer.question.key, answer]));
  for (const answer of arriving) {
    const { question, issuedAt } = answer;
    // An older answer could undo a revocation.
    if ((issuedAt ?? 0) < (kept.get(question.key)?.issuedAt ?? 0))
      throw new CollateralError('COLLATERAL_REJECTED', `${cacheDir} holds a newer ${gpuAnswerName(question)}`);
    kept.set(question.key, answer);
  }
  // Only a signed date shows that an answer has ended: the clock may be ahead.
  const time = Math.max(...arriving.map(({ issuedAt }) => issuedAt ?? 0));
  for (const [key, { endsAt }] of kept) if (endsAt < time) kept.delete(key);
  if (kept.size > MAX_ANSWERS)
    throw new CollateralError(
      'COLLATERAL_REJECTED',
      `${cacheDir} would hold ${kept.size} answers about GPUs, at most ${MAX_ANSWERS}`,
    );
  const all = [...kept.values()].map(({ recorded }) => recorded);
  return async () => {
    await saveGpuResponses(cacheDir, all);
    for (const { question } of arriving) io.out(`imported ${gpuAnswerName(question)}`);
  };
}

function stillGood(entry: RecordedAnswer, extraRoots: readonly Uint8Array[], now: number): VerifiedGpuAnswer | null {
  return orNull(DstackError, () => {
    const question = recordedGpuQuestion(entry, extraRoots);
    return verifyGpuAnswer(entry, extraRoots, question.kind === 'status' ? question.validFrom(entry.body) : now);
  });
}
