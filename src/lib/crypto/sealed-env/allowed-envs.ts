import { shortQuote } from '../../encoding/printable.ts';
import { FormatError, readOrThrow } from '../../errors/format-error.ts';
import { parseValueRule, type ValueRule } from './value-rule.ts';
import { isVariableName, type Variables } from './variables.ts';

// An entry of `allowed_envs` is `NAME`, or `NAME: rule` (notes/guest-agent.md section 14).

export const hasRule = (entry: string): boolean => entry.includes(':');

const nameOf = (entry: string): string => entry.replace(/:.*/s, '');

export const allowedNames = (entries: readonly string[]): string[] => [...new Set(entries.map(nameOf))];

/** What is not a list allows nothing. An object in the list becomes a rule that is not understood. */
export function allowedEntries(value: unknown): string[] {
  if (!Array.isArray(value)) return [];
  return value.flatMap((entry) => (typeof entry === 'string' ? [entry] : [JSON.stringify(entry)].filter(hasRule)));
}

/** @throws FormatError naming the first entry that cannot be enforced */
export function checkRules(entries: readonly string[]): void {
  for (const entry of entries.filter(hasRule)) ruleOf(entry);
}

/** @throws FormatError naming the variables that are not allowed */
export function checkNames(variables: Variables, entries: readonly string[]): void {
  const allowed = new Set(entries.map(nameOf));
  const others = [...variables.keys()].filter((name) => !allowed.has(name));
  if (others.length === 0) return;
  const names = others.slice(0, 10).join(', ') + (others.length > 10 ? ', …' : '');
  throw new FormatError(`sets ${names}, which allowed_envs of app-compose.json does not list`);
}

/** Every rule must hold, and a variable that is not set counts as empty. @throws FormatError, which quotes no value */
export function checkValues(variables: Variables, entries: readonly string[]): void {
  for (const entry of entries.filter(hasRule)) {
    const rule = readOrThrow(
      () => ruleOf(entry),
      (reason) => new FormatError(`cannot be checked: allowed_envs ${reason}`),
    );
    const name = nameOf(entry);
    const matches = rule(variables.get(name) ?? '');
    if (matches === true) continue;
    const place = `the rule ${shortQuote(entry)} in allowed_envs`;
    if (!variables.has(name)) throw new FormatError(`does not set ${name}, and ${place} allows no empty value`);
    throw new FormatError(`has a value of ${name} that ${matches === null ? 'is too long for' : 'breaks'} ${place}`);
  }
}

function ruleOf(entry: string): ValueRule {
  const refusal = (reason: string): Error => new FormatError(`has the rule ${shortQuote(entry)}, which ${reason}`);
  if (!isVariableName(nameOf(entry))) throw refusal('does not begin with a name and a colon');
  return readOrThrow(() => parseValueRule(entry.replace(/^\w+:\p{White_Space}*/u, '')), refusal);
}
