import { recordedGpuQuestion } from '../../attestation/gpu/recorded-answers.js';
import type { RecordedAnswer } from '../../attestation/recording.js';
import { tdxRoots } from '../../attestation/roots/given-roots.js';
import { pckAcceptance } from '../../verifier/collateral/pck-source.js';
import { DstackError, messageChain } from '../../lib/errors/base.js';
import type { CollateralError } from '../../lib/errors/collateral-error.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import type { CommandIo } from '../command-io.js';
import { acceptUnderAny } from '../online-sources.js';
import { type CollateralExitCode, explicitRoots, reported } from './command.js';
import { contentsOfDirectory, contentsOfFile } from './contents.js';
import { dateText, describeCollateral, describePublished } from './describe.js';
import { gpuAnswerName, gpuRootsAmong, verifyGpuAnswer } from './gpus.js';
import { judgePublished, publishedAnchors } from './published.js';

export interface ShowOptions {
  readonly file: string | null;
  readonly cacheDir: string | null;
  /** Files of trust anchors instead of Intel's, and AMD's. */
  readonly roots: readonly string[];
}

/**
 * `dstack collateral show`: describes the collateral in a file or directory and whether it verifies now. 1 when some of
 * it does not.
 */
export function runCollateralShow({ file, cacheDir, roots }: ShowOptions, io: CommandIo): Promise<CollateralExitCode> {
  return reported(io, async () => {
    if ((file === null) === (cacheDir === null))
      throw new VerifyInputError('USAGE', 'either a file or --cache-dir is needed');
    const explicit = await explicitRoots(roots, io);
    const anchors = tdxRoots(explicit);
    const accept = acceptUnderAny(anchors, io.now);
    const contents =
      file === null ? await contentsOfDirectory(cacheDir ?? '', anchors, io) : await contentsOfFile(file, io);
    const verdicts = contents.sets.map(([wanted, collateral]) =>
      show(
        io,
        () => describeCollateral(collateral, wanted, io.now()),
        () => accept(collateral, wanted).validUntil,
      ),
    );
    const acceptChain = pckAcceptance(anchors, io.now);
    for (const { qeId, pem } of contents.chains)
      verdicts.push(
        show(
          io,
          () => [`PCK certificate of host ${qeId}`],
          () => acceptChain(pem),
        ),
      );
    for (const { answer, validity, refusal } of judgePublished(
      contents.published,
      publishedAnchors(explicit),
      io.now(),
    )) {
      const until = (): number => validity?.endsAt ?? refuse(refusal);
      verdicts.push(show(io, () => describePublished(answer, io.now()), until));
    }
    const gpuRoots = gpuRootsAmong(explicit);
    for (const answer of contents.gpus) verdicts.push(showGpuAnswer(io, answer, gpuRoots));
    if (verdicts.length + contents.unreadable === 0)
      throw new VerifyInputError('INPUT_UNREADABLE', `${file ?? cacheDir} holds no collateral`);
    return contents.unreadable === 0 && verdicts.every(Boolean) ? 0 : 1;
  });
}

/**
 * @param extraRoots trust anchors beside NVIDIA's, DER
 * @returns false if it does not verify, or has expired
 */
function showGpuAnswer(io: CommandIo, answer: RecordedAnswer, extraRoots: readonly Uint8Array[]): boolean {
  return show(
    io,
    () => [gpuAnswerName(recordedGpuQuestion(answer, extraRoots))],
    () => {
      const { summary, endsAt } = verifyGpuAnswer(answer, extraRoots, io.now());
      io.out(`  ${summary}`);
      return endsAt;
    },
  );
}

/**
 * @param until verifies; returns the end of validity
 * @returns true if it verified
 */
function show(io: CommandIo, describe: () => readonly string[], until: () => number): boolean {
  try {
    for (const line of describe()) io.out(line);
    io.out(`  verified: yes, until ${dateText(until())}`);
    return true;
  } catch (error) {
    if (!(error instanceof DstackError)) throw error;
    io.out(
      `  verified: no, ${error.cause instanceof DstackError ? error.cause.code : error.code}: ${messageChain(error)}`,
    );
    return false;
  }
}

function refuse(refusal: CollateralError | null): never {
  throw refusal ?? new TypeError('neither a validity nor a refusal');
}
