import type { Command } from 'commander';
import { messageChain } from '../lib/errors/base.js';
import { ConfigError } from '../lib/errors/config-error.js';
import { LogDestination, openStandardError } from '../daemon/log-destination.js';

/** Runs the command line of this process. Failures are one line on standard error. */
export async function runProgram(program: Command): Promise<void> {
  try {
    await program.parseAsync();
  } catch (error) {
    const stderr = new LogDestination(openStandardError());
    stderr.write(`${program.name()}: ${messageChain(error)}\n`);
    stderr.end();
    // Exit status 2, as for any command with missing arguments.
    process.exitCode = error instanceof ConfigError && error.code === 'CONFIG_MISSING' ? 2 : 1;
  }
}
