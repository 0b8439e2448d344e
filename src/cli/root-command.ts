import { Command } from 'commander';
import { buildVersion } from '../lib/files/build-version.js';
import { expandPathOptions } from './option-values.js';

/** `dstack` itself, without any of its commands. */
export function rootCommand(): Command {
  const { version, rev } = buildVersion();
  return (
    new Command('dstack')
      .description('Guest Agent, KMS and Onboard services of the dstack confidential-computing platform')
      .version(`${version} (${rev})`)
      // For commands with subcommands: an option behind a subcommand belongs to that.
      .enablePositionalOptions()
      .hook('preAction', (_program, command) => expandPathOptions(command))
  );
}
