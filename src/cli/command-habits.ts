import { type Command, Help, type Option } from 'commander';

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
