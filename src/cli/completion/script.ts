import type { Command } from 'commander';
import { quoted } from '../shell-word.ts';

export type Shell = 'bash' | 'zsh' | 'fish';

/** Both names of the program. */
const NAMES = 'dstack dstack-node';

/** Words that can follow a command. */
interface Entry {
  /** Names of the commands that lead there, joined by spaces: `dstack kms`. */
  readonly path: string;
  readonly commands: readonly Word[];
  readonly options: readonly Word[];
}

interface Word {
  readonly text: string;
  readonly description: string;
}

/** A script for the completion of a shell: subcommands and options, and file names where neither fits. */
export function completionScript(shell: Shell, program: Command): string {
  return { bash, zsh, fish }[shell](entriesOf(program, 'dstack'));
}

function entriesOf(command: Command, path: string): readonly Entry[] {
  const help = command.createHelp();
  const commands = help
    .visibleCommands(command)
    .map((sub) => ({ text: sub.name(), description: help.subcommandDescription(sub) }));
  const options = help
    .visibleOptions(command)
    .flatMap(({ long, description }) => (typeof long === 'string' ? [{ text: long, description }] : []));
  return [{ path, commands, options }, ...command.commands.flatMap((sub) => entriesOf(sub, `${path} ${sub.name()}`))];
}

function bash(entries: readonly Entry[]): string {
  return `_dstack() {
  local at=dstack words='' i
  for ((i = 1; i < COMP_CWORD; i++)); do
    case "$at \${COMP_WORDS[i]}" in
      ${paths(entries)}) at="$at \${COMP_WORDS[i]}" ;;
    esac
  done
  case "$at" in
${entries.map(({ path, commands, options }) => `    '${path}') words='${[...commands, ...options].map(({ text }) => text).join(' ')}' ;;`).join('\n')}
  esac
  COMPREPLY=($(compgen -W "$words" -- "\${COMP_WORDS[COMP_CWORD]}"))
}
complete -o default -F _dstack ${NAMES}
`;
}

function zsh(entries: readonly Entry[]): string {
  const list = (words: readonly Word[]): string =>
    words.map(({ text, description }) => quoted(`${text}:${description.replaceAll(':', '\\:')}`)).join(' ');
  const cases = entries.map(
    ({ path, commands, options }) => `    '${path}') commands=(${list(commands)}) options=(${list(options)}) ;;`,
  );
  return `_dstack() {
  local at=dstack word
  local -a commands options
  for word in \${words[2,CURRENT-1]}; do
    case "$at $word" in
      ${paths(entries)}) at="$at $word" ;;
    esac
  done
  case "$at" in
${cases.join('\n')}
  esac
  _describe command commands || _describe -o option options || _files
}
compdef _dstack ${NAMES}
`;
}

function fish(entries: readonly Entry[]): string {
  const line = (path: string, word: string, description: string): string =>
    `complete -c dstack -n "test (__dstack_at) = '${path}'" ${word} -d ${quoted(description)}`;
  const lines = entries.flatMap(({ path, commands, options }) => [
    ...commands.map(({ text, description }) => line(path, `-a ${text}`, description)),
    ...options.map(({ text, description }) => line(path, `-l ${text.slice(2)}`, description)),
  ]);
  return `function __dstack_at
  set -l at dstack
  for word in (commandline -opc)[2..-1]
    contains -- "$at $word" ${entries.map(({ path }) => `'${path}'`).join(' ')}; and set at "$at $word"
  end
  echo $at
end
complete -c dstack-node -w dstack
${lines.join('\n')}
`;
}

function paths(entries: readonly Entry[]): string {
  return entries.map(({ path }) => `'${path}'`).join(' | ');
}
