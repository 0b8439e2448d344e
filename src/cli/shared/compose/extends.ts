import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { FormatError } from '../../../lib/errors/format-error.ts';
import { mountOf } from './short-forms.ts';
import { hasVariable } from './template.ts';
import { assignmentsOf, listOf, mistakeAt, namesOf, shortened, shortOr, type Table, tableOf } from './tree.ts';
import { MAX_CHARACTERS, MAX_VALUES, replacingKeys, tooLarge } from './yaml.ts';

const MAX_CHAIN = 64;
const REPLACED = new Set(['command', 'entrypoint', 'test']);
const ASSIGNMENTS = new Set(['annotations', 'args', 'additional_contexts', 'environment', 'labels', 'sysctls']);
const NAMES = new Set(['depends_on', 'models', 'networks']);
const TEXT_OR_LIST = new Set(['dns', 'dns_search', 'env_file', 'label_file', 'tmpfs']);

export type Services = ReadonlyMap<string, Table>;

/**
 * The services with what they inherit within the file. One that inherits from elsewhere keeps that `extends`.
 * @throws FormatError
 */
export function servicesOf(document: Table): Services {
  const written = new Map(Object.entries(tableOf(document['services'])).map(([name, one]) => [name, tableOf(one)]));
  const resolved = new Map<string, Table>();
  const budget = { values: MAX_VALUES, characters: MAX_CHARACTERS };

  function resolve(name: string, service: Table, chain: readonly string[]): Table {
    const known = resolved.get(name);
    if (known !== undefined) return known;
    const { extends: link, ...own } = service;
    const [baseName, at] = [shortOr(link, 'service'), ['services', name, 'extends']];
    const base = baseName === undefined ? undefined : written.get(baseName);
    let result = service;
    if (baseName !== undefined && !tableOf(link)['file'] && !hasVariable(baseName)) {
      if (base === undefined && !('include' in document))
        throw mistakeAt(at, `names ${shortened(baseName)}, which is not under services`);
      if (chain.includes(baseName)) throw mistakeAt(at, 'leads back to this service');
      if (chain.length > MAX_CHAIN) throw new FormatError(`has a chain of more than ${MAX_CHAIN} extends`);
      if (base !== undefined)
        result = mergeTables(resolve(baseName, base, [...chain, baseName]), own, replacingKeys.get(service));
    }
    spend(budget, result);
    resolved.set(name, result);
    return result;
  }

  return new Map([...written].map(([name, service]) => [name, resolve(name, service, [name])]));
}

function spend(budget: { values: number; characters: number }, value: unknown): void {
  if (typeof value === 'string') budget.characters -= value.length;
  if (--budget.values < 0 || budget.characters < 0) throw tooLarge();
  if (typeof value !== 'object' || value === null) return;
  if (isJsonObject(value)) for (const key of Object.keys(value)) budget.characters -= key.length;
  for (const child of Object.values(value)) spend(budget, child);
}

function mergeTables(base: Table, own: Table, replacing = replacingKeys.get(own)): Table {
  const entries = new Map(Object.entries(base).filter(([key]) => replacing?.has(key) !== true));
  for (const [key, value] of Object.entries(own))
    entries.set(key, entries.has(key) ? merge(key, entries.get(key), value) : value);
  return Object.fromEntries(entries);
}

function merge(key: string, base: unknown, own: unknown): unknown {
  if (REPLACED.has(key)) return own;
  if (own === null) return base;
  if (ASSIGNMENTS.has(key)) {
    const dropped = isJsonObject(own) ? replacingKeys.get(own) : undefined;
    const entries = new Map([
      ...assignmentsOf(base).filter(([name]) => dropped?.has(name) !== true),
      ...assignmentsOf(own),
    ]);
    return [...entries].map(([name, value]) => (value === null ? name : `${name}=${value}`));
  }
  if (key === 'build') return mergeTables(buildOf(base), buildOf(own));
  if (isJsonObject(base) && isJsonObject(own)) return mergeTables(base, own);
  if (NAMES.has(key) && (isJsonObject(base) || isJsonObject(own)))
    return mergeTables(withOptions(key, base), withOptions(key, own));
  if (!TEXT_OR_LIST.has(key) && !(Array.isArray(base) && Array.isArray(own))) return own;
  const identity = (entry: unknown): unknown => (key === 'volumes' ? (mountOf(entry)?.target ?? entry) : entry);
  return [...new Map([...listOf(base), ...listOf(own)].map((entry) => [identity(entry), entry])).values()];
}

/** The long form of a list of services, networks or models. */
function withOptions(key: string, names: unknown): Table {
  const options = key === 'depends_on' ? { condition: 'service_started' } : null;
  return isJsonObject(names) ? names : Object.fromEntries(namesOf(names).map((name) => [name, options]));
}

/** The long form of `build`. */
export const buildOf = (build: unknown): Table => (typeof build === 'string' ? { context: build } : tableOf(build));
