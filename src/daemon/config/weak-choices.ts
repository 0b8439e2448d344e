import type { Log } from '../../lib/log/log.ts';

/** The settings that apply, from a table of each setting and whether it does. */
export function chosen<Name extends string>(settings: Readonly<Record<Name, boolean>>): Name[] {
  return (Object.keys(settings) as Name[]).filter((name) => settings[name]);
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
