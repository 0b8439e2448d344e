// The one migration of a fleet's folder: a fleet.toml with `version` loses that key and `core.accept`, and gets the
// settings that name its weak choices. The files of a machine are measured, so they are never migrated.
import { mergeDocuments, valueAt } from '../../../lib/config/merge.ts';
import { parseIfJson } from '../../../lib/encoding/json-limits.ts';
import { type Edit, editToml } from './toml-edit.ts';

export interface Migration {
  /** The new content of fleet.toml. */
  readonly text: string;
  /** One sentence for each edit. */
  readonly changes: readonly string[];
}

interface Change extends Edit {
  readonly reason: string;
}

const [ACCEPT, PROFILE, GATE, PROJECTS] = [
  'core.accept',
  'core.profile',
  'core.gcp_tdx_key_release',
  'core.gcp_projects',
] as const;

/** The ids of `core.accept` that still need a setting. Every other one is safe by default, refused, or named by its own value. */
const SETTING_OF: Readonly<Record<string, string>> = {
  'plain-http-policy': 'core.auth_api.insecure_allow_http',
  'unpinned-policy': 'core.auth_api.insecure_allow_public_cas',
  'shared-chain-ca': 'core.auth_api.insecure_allow_public_cas',
  'single-chain-endpoint': 'core.auth_api.insecure_allow_few_providers',
  'snp-revocation-optional': 'core.attestation.insecure_skip_amd_revocation',
};

/** A setting, its weak value, and the setting that now names that choice. */
const RENAMED = [
  ['core.enforce_self_authorization', false, 'core.insecure_skip_self_authorization'],
  ['core.auth_api.chain.insecure_allow_http', true, 'core.auth_api.insecure_allow_http'],
] as const;

/** Returns null unless the file has `version = 1` or `version = 2`. @param document the parsed text */
export function migrate(text: string, document: unknown): Migration | null {
  const version = valueAt(document, 'version');
  if (version !== 1 && version !== 2) return null;
  const changes: Change[] = [
    { key: 'version', value: null, reason: 'every fleet now has the same defaults' },
    ...[...changesOf(valueAt(document, 'settings'))].map((change) => ({ ...change, key: `settings.${change.key}` })),
  ];
  return {
    text: editToml(text, changes),
    changes: changes.map(({ key, value, reason }) =>
      value === null ? `Removed ${key}: ${reason}.` : `Set ${key} = ${value}: ${reason}.`,
    ),
  };
}

/** The kms.toml of a machine from before the migration, as today's KMS takes it. The practice host has no other program. */
export function withoutRemovedSettings(text: string, settings: unknown): string {
  return editToml(text, [{ key: PROFILE, value: null }, ...changesOf(settings)]);
}

/** The inputs in a machine's record as they would be had its fleet.toml been migrated, so that the two can be compared. */
export function migratedInputs({ version: _version, ...inputs }: Record<string, string>): Record<string, string> {
  const document = Object.entries(inputs)
    .map(([key, json]) => key.split('.').reduceRight<unknown>((value, name) => ({ [name]: value }), parseIfJson(json)))
    .reduce(mergeDocuments, {});
  for (const { key, value } of changesOf(valueAt(document, 'settings')))
    if (value === null) delete inputs[`settings.${key}`];
    else inputs[`settings.${key}`] = String(value);
  return inputs;
}

function* changesOf(settings: unknown): Iterable<Change> {
  const has = (key: string): boolean => valueAt(settings, key) !== undefined;
  const accepted = valueAt(settings, ACCEPT);
  if (has(ACCEPT)) yield { key: ACCEPT, value: null, reason: 'a weak choice is now a setting of its own' };
  for (const [id, key] of Object.entries(SETTING_OF))
    if (Array.isArray(accepted) && accepted.includes(id) && applies(id, settings))
      yield { key, value: true, reason: `you had accepted "${id}". Remove it to get the safe default` };
  for (const [old, weak, key] of RENAMED) {
    if (valueAt(settings, old) !== weak) continue;
    yield { key: old, value: null, reason: 'that choice has a new name' };
    yield { key, value: true, reason: `it replaces ${old} = ${weak}` };
  }
  if (valueAt(settings, RENAMED[1][0]) === false)
    yield { key: RENAMED[1][0], value: null, reason: 'that is the default' };
  if (has(GATE)) yield { key: GATE, value: null, reason: 'only the projects in core.gcp_projects now get keys on GCP' };
  if (has(PROJECTS) && valueAt(settings, GATE) === false)
    yield { key: PROJECTS, value: null, reason: 'the gate for GCP was closed, and this list would now open it' };
}

/** An id could be accepted although the settings lacked that weakness. It must not become a weak choice then. */
function applies(id: string, settings: unknown): boolean {
  const api = valueAt(settings, 'core.auth_api');
  const isOnChain = valueAt(api, 'type') === 'chain';
  if (id === 'plain-http-policy') return /"http:/i.test(JSON.stringify(api ?? {}));
  if (id === 'unpinned-policy') return !isOnChain && valueAt(api, 'webhook.ca') === undefined;
  if (id === 'snp-revocation-optional') return valueAt(settings, 'core.sev_snp_key_release') === true;
  return isOnChain;
}
