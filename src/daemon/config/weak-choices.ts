import type { Log } from '../../lib/log/log.js';

/** The settings that apply, from a table of each setting and whether it does. */
export function chosen(settings: Readonly<Record<string, boolean>>): string[] {
  return Object.entries(settings).flatMap(([setting, applies]) => (applies ? [setting] : []));
}

export const acceptsOutdated = (statuses: readonly string[]): boolean =>
  statuses.some((status) => status.startsWith('OutOfDate'));

/** The one line that names a configuration's weak choices; no line without any. */
export function weakChoicesLines(choices: readonly string[]): string[] {
  return choices.length === 0 ? [] : [`weak choices: ${choices.join(', ')}`];
}

export function logWeakChoices(weakChoices: readonly string[], log: Log): void {
  for (const line of weakChoicesLines(weakChoices)) log.warn({ weakChoices }, line);
}
