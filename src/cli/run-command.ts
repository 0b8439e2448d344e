import { DstackError, messageChain } from '../lib/errors/base.ts';
import { CommandError } from '../lib/errors/command-error.ts';
import { readOrThrow } from '../lib/errors/format-error.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import type { CommandIo } from './command-io.ts';
import { type CommandResult, printResult } from './command-result.ts';
import { terminalIo } from './terminal-io.ts';

/** Runs a command that works on the user's files, prints its result and sets the exit status. */
export async function runCommand(json: boolean, run: (io: CommandIo) => Promise<CommandResult>): Promise<void> {
  const io = terminalIo();
  process.exitCode = await printResult(io, json, async () => {
    try {
      return await run(io);
    } catch (error) {
      throw asCommandError(error);
    }
  });
}

/** Runs a reader, and puts the name of the file or option before its error. */
export function readNamed<T>(name: string, read: () => T): T {
  return readOrThrow(read, (reason) => new CommandError('USAGE', `${name} ${reason}`));
}

export function asCommandError(error: unknown): unknown {
  if (error instanceof CommandError) return error;
  if (error instanceof KmsClientError)
    return new CommandError(error.code === 'KMS_UNREACHABLE' ? 'UNAVAILABLE' : 'REFUSED', messageChain(error));
  const isAboutInput = error instanceof DstackError || (error instanceof Error && 'syscall' in error);
  return isAboutInput ? new CommandError('USAGE', messageChain(error)) : error;
}
