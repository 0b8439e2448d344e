import { Command, Help, type Option } from 'commander';
import { buildVersion } from '../lib/files/build-version.ts';
import { expandPathOptions } from './option-values.ts';

/** `dstack` itself, without any of its commands. */
export function rootCommand(): Command {
  const { version, rev } = buildVersion();
  return new Command('dstack')
    .description('Guest Agent, KMS and Onboard services of the dstack confidential-computing platform')
    .version(`${version} (${rev})`)
    // For commands with subcommands: an option behind a subcommand belongs to that.
    .enablePositionalOptions()
    .hook('preAction', (_program, command) => expandPathOptions(command));
}

/** Settings common to all commands: exit status 2 when used wrongly, and help without defaults that say nothing. */
export function applyHabits(command: Command): void {
  command
    .exitOverride((error) => process.exit(error.exitCode === 0 ? 0 : 2))
    .showSuggestionAfterError()
    .configureHelp({ optionDescription });
  for (const subcommand of command.commands) applyHabits(subcommand);
}

function optionDescription(option: Option): string {
  const { defaultValue: value } = option;
  const isEmpty = value === false || value === '' || (Array.isArray(value) && value.length === 0);
  return isEmpty ? option.description : Help.prototype.optionDescription(option);
}
