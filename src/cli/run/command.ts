import { printable } from '../../lib/encoding/printable.ts';
import { ExecError, findProgram, protectMemory, replaceProcess } from '../../daemon/exec.ts';
import { BUILD_HELP } from '../../native/addon-path.ts';
import { withProgress } from '../progress.ts';
import { runCommand } from '../run-command.ts';
import { fetchVariables, type RunOptions } from './environment.ts';

const complain = (line: string): void => void process.stderr.write(`dstack: ${printable(line)}\n`);

/** Returns only if the program was not started. */
export async function runWithSecrets(argv: readonly [string, ...string[]], options: RunOptions): Promise<void> {
  try {
    // Before the secrets are opened, so that a sealed PATH cannot choose the program.
    const path = findProgram(argv[0], process.env['PATH']);
    if (!protectMemory())
      complain(`warning: without the native addon, a core file could hold the secrets: ${BUILD_HELP}`);
    replaceProcess(
      path,
      argv,
      await withProgress('Waiting for the guest agent', () => fetchVariables(options, complain)),
    );
  } catch (error) {
    if (!(error instanceof ExecError)) return runCommand(false, () => Promise.reject(error));
    complain(error.message);
    process.exitCode = error.code === 'PROGRAM_NOT_FOUND' ? 127 : 126;
  }
}
