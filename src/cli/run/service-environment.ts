import type { Variables } from '../../lib/crypto/sealed-env/variables.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';
import type { Services } from '../shared/compose/extends.ts';
import { hasVariable, interpolate, variablesIn } from '../shared/compose/template.ts';
import { assignmentsOf, type Table } from '../shared/compose/tree.ts';
import { listed } from '../shared/compose/warnings/application.ts';

// What the measured Compose file makes of sealed values: it may rename them, join them, or fix a name for one service.

export interface Situation {
  readonly services: Services;
  readonly sealed: Variables;
  /** What the process has already, from Compose or from a shell. */
  readonly present: Readonly<Record<string, string | undefined>>;
  readonly warn: (warning: string) => void;
}

/** An entry of `environment`. */
interface Entry {
  readonly name: string;
  /** Undefined for a name without a value that is not sealed; an error if Compose would stop. */
  readonly value: string | FormatError | undefined;
  /** What Compose gives where no boot flow opened the sealed file. */
  readonly unsealed: string | FormatError | undefined;
  readonly sources: readonly string[];
}

/** Exactly what Compose gives one service. @throws CommandError */
export function environmentOf(name: string, situation: Situation): Variables {
  const service = situation.services.get(name);
  if (service === undefined)
    throw new CommandError(
      'USAGE',
      `--service ${name} is none of the application's: ${listed(situation.services.keys(), 32)}`,
    );
  const variables = new Map<string, string>();
  for (const entry of entriesOf(service, situation.sealed)) {
    if (!isNews(entry, situation)) continue;
    if (entry.value instanceof FormatError)
      throw new CommandError('USAGE', `${entry.name} of service ${name} ${entry.value.message}`);
    if (entry.value !== undefined) variables.set(entry.name, entry.value);
  }
  return variables;
}

/** Every sealed value, except over one that the Compose file fixed; and what its only service makes of them. */
export function environmentOfAny(situation: Situation): Variables {
  const [only = [], ...others] = [...situation.services.values()].map((service) =>
    entriesOf(service, situation.sealed),
  );
  if (others.length > 0) return forUnknownService([only, ...others], situation);
  const variables = new Map(situation.sealed);
  for (const entry of only) {
    const { name, value, sources } = entry;
    if (!variables.has(name) && (sources.length === 0 || !isNews(entry, situation))) continue;
    if (value instanceof FormatError) situation.warn(`${name} of the Compose file ${value.message}`);
    else if (value !== undefined) variables.set(name, value);
  }
  return variables;
}

/** Only what the process has already shows whose container this is. */
function forUnknownService(services: readonly (readonly Entry[])[], { sealed, present, warn }: Situation): Variables {
  const [variables, missed] = [new Map(sealed), new Set<string>()];
  for (const { name, value, unsealed, sources } of services.flat()) {
    if (value === sealed.get(name)) continue;
    if (present[name] === value) variables.delete(name);
    else if (sources.length > 0 && [undefined, unsealed].includes(present[name])) missed.add(name);
  }
  if (missed.size > 0)
    warn(`the program does not get ${listed(missed, 32)} as the Compose file sets them: add --service`);
  const takes = (entries: readonly Entry[]): string =>
    [...new Set(entries.flatMap(({ sources }) => sources))]
      .filter((name) => sealed.has(name))
      .toSorted()
      .join();
  if (new Set(services.map(takes).filter(Boolean)).size > 1)
    warn('the program gets the sealed values of all services: add --service');
  return variables;
}

/** A constant or a default gives way to what the process has: the boot flow may have delivered the real value. */
function isNews({ name, sources }: Entry, { sealed, present }: Situation): boolean {
  return present[name] === undefined || sources.some((source) => sealed.has(source));
}

function entriesOf(service: Table, sealed: Variables): Entry[] {
  const isList = Array.isArray(service['environment']);
  return assignmentsOf(service['environment']).flatMap(([name, text]): Entry[] => {
    // An entry whose name is sealed could set anything, and no variable has an empty name.
    if (name === '' || name.includes('=') || (isList && hasVariable(name))) return [];
    if (text === null) return [{ name, value: sealed.get(name), unsealed: undefined, sources: [name] }];
    const value = tryRead(() => interpolate(text, (source) => sealed.get(source)));
    return [{ name, value, unsealed: tryRead(() => interpolate(text, () => undefined)), sources: variablesIn(text) }];
  });
}
