import { recordedGpuQuestion } from '../../attestation/gpu/recorded-answers.ts';
import { type ExplicitRoot, tdxRoots } from '../../attestation/roots/given-roots.ts';
import { pckAcceptance } from '../../verifier/collateral/pck-source.ts';
import { DstackError, messageChain } from '../../lib/errors/base.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import type { CommandIo } from '../command-io.ts';
import { acceptUnderAny } from '../online-sources.ts';
import { type CollateralExitCode, explicitRoots, reported } from './command.ts';
import { type Contents, contentsOfDirectory, contentsOfFile } from './contents.ts';
import { dateText, describeCollateral, describePublished } from './describe.ts';
import { gpuAnswerName, gpuRootsAmong, verifyGpuAnswer } from './gpus.ts';
import { judgePublished, publishedAnchors } from './published.ts';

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
    const contents =
      file === null
        ? await contentsOfDirectory(cacheDir ?? '', tdxRoots(explicit), io)
        : await contentsOfFile(file, io);
    const verdicts = [...showAll(contents, explicit, io)];
    if (verdicts.length + contents.unreadable === 0)
      throw new VerifyInputError('INPUT_UNREADABLE', `${file ?? cacheDir} holds no collateral`);
    return contents.unreadable === 0 && verdicts.every(Boolean) ? 0 : 1;
  });
}

/** Yields for each part whether it verifies now. */
function* showAll(contents: Contents, explicit: readonly ExplicitRoot[], io: CommandIo): Iterable<boolean> {
  const [anchors, gpuRoots] = [tdxRoots(explicit), gpuRootsAmong(explicit)];
  const [accept, acceptChain] = [acceptUnderAny(anchors, io.now), pckAcceptance(anchors, io.now)];
  for (const [wanted, collateral] of contents.sets)
    yield show(io, () => {
      for (const line of describeCollateral(collateral, wanted, io.now())) io.out(line);
      return accept(collateral, wanted).validUntil;
    });
  for (const { qeId, pem } of contents.chains) {
    io.out(`PCK certificate of host ${qeId}`);
    yield show(io, () => acceptChain(pem));
  }
  for (const { answer, validity, refusal } of judgePublished(contents.published, publishedAnchors(explicit), io.now()))
    yield show(io, () => {
      for (const line of describePublished(answer, io.now())) io.out(line);
      if (refusal !== null) throw refusal;
      return validity.endsAt;
    });
  for (const answer of contents.gpus)
    yield show(io, () => {
      io.out(gpuAnswerName(recordedGpuQuestion(answer, gpuRoots)));
      const { summary, endsAt } = verifyGpuAnswer(answer, gpuRoots, io.now());
      io.out(`  ${summary}`);
      return endsAt;
    });
}

/**
 * @param until describes and verifies a part; returns the end of validity
 * @returns true if it verified
 */
function show(io: CommandIo, until: () => number): boolean {
  try {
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
