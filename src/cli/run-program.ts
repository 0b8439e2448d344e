import type { Command } from 'commander';
import { messageChain } from '../lib/errors/base.ts';
import { ConfigError } from '../lib/errors/config-error.ts';
import { countLookupTime } from '../http/client/lookup-time.ts';
import { printable } from '../lib/encoding/printable.ts';

/** Runs the command line of this process. Failures are one line on standard error. */
export async function runProgram(program: Command): Promise<void> {
  // A command that becomes a service changes this again.
  countLookupTime(false);
  try {
    // Node reads all bytes that are not UTF-8 as this character, so two names in Latin-1 would give one key.
    const at = process.argv.slice(2).findIndex((word) => word.includes('\ufffd'));
    if (at !== -1)
      program.error(`error: argument ${at + 1} is not UTF-8 text: save the script as UTF-8`, { exitCode: 2 });
    await program.parseAsync();
  } catch (error) {
    const { LogDestination } = await import('../daemon/log-destination.ts');
    const { openStandardError } = await import('../daemon/standard-error.ts');
    const { withRemedies } = await import('./remedies.ts');
    const stderr = new LogDestination(openStandardError());
    // The reason may quote a peer.
    const reason = withRemedies(messageChain(error)).replace(/[^\n\t]+/g, printable);
    stderr.write(`${program.name()}: ${reason}\n`);
    stderr.end();
    // Exit status 2, as for any command with missing arguments.
    process.exitCode = error instanceof ConfigError && error.code === 'CONFIG_MISSING' ? 2 : 1;
  }
}
