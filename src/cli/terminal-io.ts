import { createReadStream } from 'node:fs';
import type { CommandResult } from './command-result.ts';

/** Bytes. Enough for a recording of collateral. What can hold a compose file has a limit of its own. */
const MAX_FILE_BYTES = 24 * 1024 * 1024;

/** The reader of the output may close the pipe; that changes no result. Output that is lost otherwise is no success. */
function onOutputError(error: NodeJS.ErrnoException): void {
  if (error.code === 'EPIPE') return;
  process.stderr.write(`cannot write to standard output: ${error.message}\n`);
  process.exit(2);
}

/** Files, pipes and standard streams of the process, for a command that prints its result. */
export function terminalIo() {
  if (!process.stdout.listeners('error').includes(onOutputError)) process.stdout.on('error', onOutputError);
  return {
    /** `-` is standard input. */
    async readFile(path: string, maxBytes = MAX_FILE_BYTES): Promise<Uint8Array> {
      const { BodyTooLarge, boundedBytes } = await import('../http/client/bounded-body.ts');
      const { withoutProgress } = await import('./progress.ts');
      // A person may be typing the input, or a passphrase for the program that writes it.
      const bytes = await withoutProgress(() =>
        boundedBytes(path === '-' ? process.stdin : createReadStream(path), maxBytes),
      ).catch((error: unknown) => {
        throw error instanceof BodyTooLarge ? new Error(`it is larger than ${maxBytes} bytes`) : error;
      });
      return new Uint8Array(bytes);
    },
    /** Unix seconds. */
    now: () => Date.now() / 1000,
    out: (line: string) => void process.stdout.write(`${line}\n`),
    err: (line: string) => void process.stderr.write(`${line}\n`),
    isTerminal: process.stdout.isTTY,
    write: (bytes: Uint8Array) => void process.stdout.write(bytes),
  };
}

/** Runs a command, prints its result and sets the exit status. Definitions load this file, so the printer comes later. */
export async function printOnTerminal(json: boolean, run: () => Promise<CommandResult>): Promise<void> {
  const { printResult } = await import('./command-result.ts');
  process.exitCode = await printResult(terminalIo(), json, run);
}
