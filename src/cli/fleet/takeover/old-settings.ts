// Turns a kms.toml of dstack-node 0.7 into the table `[settings]` of fleet.toml.
import { stringify as toToml } from 'smol-toml';
import { isTable } from '../../../lib/config/merge.ts';
import { readToml } from '../../../lib/config/toml.ts';
import { OWN_KEYS, type Settings } from '../../shared/fleet-file/machine-settings.ts';
import { migrate } from '../../shared/fleet-file/migration.ts';

/** @returns the settings, and a sentence for each one that has a new form */
export function fleetSettingsOf(kmsToml: Settings): { settings: Settings; changes: readonly string[] } {
  const document = { version: 2, settings: without(kmsToml, [...OWN_KEYS, 'core.profile']) };
  const { text = '', changes = [] } = migrate(toToml(document), document) ?? {};
  const { settings = {} } = readToml(text) as { readonly settings?: Settings };
  // The first change removes `version`.
  return { settings, changes: changes.slice(1) };
}

/** Leaves out these dotted keys, and the tables that are empty then. */
export function without(table: Settings, keys: readonly string[], prefix = ''): Settings {
  const entries = Object.entries(table).flatMap(([name, value]): [string, unknown][] => {
    if (keys.includes(prefix + name)) return [];
    if (!isTable(value) || Object.keys(value).length === 0) return [[name, value]];
    const rest = without(value, keys, `${prefix}${name}.`);
    return Object.keys(rest).length === 0 ? [] : [[name, rest]];
  });
  return Object.fromEntries(entries);
}

/** Certificates keep their lines, so that a person can edit them. */
export function settingsText(settings: Settings): string {
  return toToml({ settings }).replaceAll(
    /^ca = "((?:[\w+/= -]|\\n)*)"$/gm,
    (_line, pem: string) => `ca = """\n${pem.replaceAll('\\n', '\n')}"""`,
  );
}
