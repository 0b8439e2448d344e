import { ConfigError } from '../../lib/errors/config-error.js';
import type { AgentRehearsal } from '../config/rehearse-agent.js';
import { shellWord } from '../shell-word.js';
import { failure, type Finding } from './finding.js';

/** The row depends on the agent, because one that runs has passed its own checks. */
export type ConfigurationRow = (agent: Finding) => Finding;

/** @param file as given in --config */
export function configurationFailure(error: ConfigError, file: string | null): Finding {
  const operand = file === null ? '' : ` ${shellWord(file)}`;
  const remedy = `Correct the file, or run as the agent's user. \`dstack config check agent${operand}\` lists every mistake.`;
  return failure('configuration', error, remedy);
}

/** What `dstack config check agent` has found in the files that were `read`. */
export function rehearsedRow(
  { problems, mistakes, pinMistake, notes }: AgentRehearsal,
  read: readonly string[],
  file: string | null,
): ConfigurationRow {
  const line = (parts: readonly string[]): string => parts.join('; ').replaceAll(/\n\s*/g, '; ');
  const obstacles = pinMistake === null ? problems : [...problems, pinMistake];
  return (agent) => {
    // This process may have another user or other mounts than the agent, so it does not overrule one that has started.
    const isRefuted = agent.status !== 'failed' || (agent.code === 'NOT_READY' && pinMistake === null);
    if (obstacles.length > 0 && !isRefuted)
      return configurationFailure(new ConfigError('CONFIG_INVALID', line([...obstacles, ...mistakes])), file);
    const doubts =
      obstacles.length === 0
        ? mistakes
        : [`the agent runs, but one that this user started here would not work: ${line(obstacles)}`, ...mistakes];
    const says = line([`read ${read.join(', ')}`, ...doubts, ...notes]);
    return { subject: 'configuration', status: doubts.length + notes.length === 0 ? 'ok' : 'warning', says };
  };
}
