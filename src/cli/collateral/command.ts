import { MAX_ROOT_BYTES } from '../../lib/encoding/file-sizes.ts';
import { DstackError, messageChain } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { type CommandIo, readInput } from '../command-io.ts';
import { withProgress } from '../progress.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { assignRoots, type ExplicitRoot, readRoot } from '../../attestation/roots/given-roots.ts';

/** 0 done, 1 refused, expired or unavailable, 2 input unreadable or command misused. */
export type CollateralExitCode = 0 | 1 | 2;

/**
 * Reads trust anchors that replace the vendors'.
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export async function explicitRoots(files: readonly string[], io: CommandIo): Promise<readonly ExplicitRoot[]> {
  const roots = [];
  for (const path of files) roots.push(readRoot(await readInput(path, io, MAX_ROOT_BYTES), path));
  return assignRoots(roots);
}

/** Runs the command and prints errors. */
export async function reported(io: CommandIo, run: () => Promise<CollateralExitCode>): Promise<CollateralExitCode> {
  try {
    return await withProgress('Working on collateral', run);
  } catch (error) {
    if (error instanceof DstackError) {
      io.err(`${error.code}: ${messageChain(error)}`);
      return error instanceof VerifyInputError ? 2 : 1;
    }
    if (!(error instanceof Error && 'syscall' in error)) throw error;
    io.err(error.message);
    return 2;
  }
}

/** Reads a file of a cache directory. A file that cannot be read is reported, and counts as empty. */
export async function orNothing<T>(
  load: () => Promise<readonly T[]>,
  report: (reason: string) => void,
): Promise<readonly T[]> {
  try {
    return await load();
  } catch (error) {
    if (!(error instanceof CollateralError)) throw error;
    report(messageChain(error));
    return [];
  }
}
