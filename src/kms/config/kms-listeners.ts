import { z } from 'zod';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { parseConfig } from '../../lib/config/load-file.ts';
import { isTable, mergeDocuments, valueAt } from '../../lib/config/merge.ts';

const PROXY_KEYS = ['proxy_protocol', 'trusted_proxies'] as const;

/** Each listener of upstream dstack 0.6: the table that it stands for, and what it takes from `listeners.default`. */
const LISTENERS = [
  { name: 'guest', table: 'rpc', inherits: ['address', 'port', 'tls', ...PROXY_KEYS] },
  { name: 'onboard', table: 'core.onboard', inherits: ['address', 'port', ...PROXY_KEYS] },
  { name: 'public', table: 'core.read_only', inherits: ['address', 'tls', ...PROXY_KEYS] },
  { name: 'readonly', table: 'core.read_only', inherits: ['address', 'tls', ...PROXY_KEYS] },
  // The admin port leaves loopback only if its own table says so.
  { name: 'admin', table: 'core.admin', inherits: ['tls', ...PROXY_KEYS] },
] as const;

const ADMIN_DEFAULTS = { enabled: true, tls: {}, open_before_keys: false };

/** Settings of upstream's web framework, each with what holds instead. */
const FRAMEWORK_KEYS = new Map([
  ['workers', 'threads are started as they are needed'],
  ['max_blocking', 'threads are started as they are needed'],
  ['ident', 'answers name the build in X-App-Version'],
  ['temp_dir', 'requests are never written to disk'],
  ['keep_alive', 'idle connections are closed'],
  ['log_level', 'use --log-level'],
  ['limits', 'the limits are fixed'],
  ['reuse', 'addresses are always reused'],
]);

const listener = z.looseObject({});

const schema = z.looseObject({
  listeners: z
    .strictObject({
      default: listener,
      guest: listener,
      onboard: listener,
      admin: listener,
      public: listener,
      readonly: listener,
    })
    .partial()
    .prefault({}),
});

export interface FoldedListeners {
  /** The configuration without `listeners`. */
  readonly value: Record<string, unknown>;
  /** Rewrites the keys in a message to the names that the file uses. */
  readonly asWritten: (message: string) => string;
  readonly withoutEffect: readonly string[];
}

/**
 * Moves the settings of `[listeners.*]` to the tables that they stand for, so that one schema checks both layouts.
 * @throws ConfigError CONFIG_INVALID
 */
export function foldListeners(document: unknown, source: string): FoldedListeners {
  const { listeners, ...rest } = parseConfig(schema, document, source);
  const shared = Object.entries(listeners.default ?? {});
  const problems = shared
    .filter(([key]) => !FRAMEWORK_KEYS.has(key) && !['address', 'port', 'tls', ...PROXY_KEYS].includes(key))
    .map(([key]) => `listeners.default: Unrecognized key: "${key}"`);
  const renamed: (readonly [RegExp, string])[] = [];
  let value: Record<string, unknown> = rest;
  for (const { name, table, inherits } of LISTENERS) {
    if (table === 'core.read_only' && listeners[name] === undefined) continue;
    const own = Object.entries(listeners[name] ?? {}).filter(([key]) => !FRAMEWORK_KEYS.has(key));
    const inherited = shared.filter(([key]) => inherits.some((each) => each === key));
    const old = valueAt(rest, table) ?? {};
    if (!isTable(old) || (listeners[name] === undefined && inherited.length === 0)) continue;
    for (const [key, given] of own)
      if (Object.hasOwn(old, key) && JSON.stringify(old[key]) !== JSON.stringify(given))
        problems.push(`listeners.${name}.${key}: differs from ${table}.${key}, which is the same setting; keep one`);
    const defaults = name === 'admin' && listeners.admin !== undefined ? ADMIN_DEFAULTS : {};
    const settings = [Object.fromEntries(inherited), old, Object.fromEntries(own)].reduce(mergeDocuments, defaults);
    value = mergeDocuments(
      value,
      table.split('.').reduceRight((inner, key) => ({ [key]: inner }), settings),
    );
    const keys = name === 'onboard' ? '\\.(address|port|tls|proxy_protocol|trusted_proxies)' : ':|\\.(?!key\\b|crt\\b)';
    renamed.push([new RegExp(`(?<=^| )${table}(?=${keys})`, 'g'), `listeners.${name}`]);
  }
  if (problems.length > 0) throw new ConfigError('CONFIG_INVALID', `${source}: ${problems.join('; ')}`);
  return {
    value,
    asWritten: (message) => renamed.reduce((text, [table, name]) => text.replace(table, name), message),
    withoutEffect: Object.entries(listeners).flatMap(([name, settings = {}]) =>
      [...FRAMEWORK_KEYS].flatMap(([key, notice]) => (key in settings ? [`listeners.${name}.${key}; ${notice}`] : [])),
    ),
  };
}
