// The checks of fleet.toml beyond its syntax. A fault is a text of the form `dotted.key: cause`.
import { isTable, valueAt } from '../../../lib/config/merge.ts';
import { isDatabaseUrl } from '../../../policy-service/database/database-url.ts';
import { namedFileExists, simulatorFiles } from '../fleet-folder/named-files.ts';
import { gcpReplicaFaults } from './cloud-file.ts';
import type { FleetFile, Gcp, ReplicaEntry } from './entries.ts';
import { hostOf, type Shape } from './fleet-schema.ts';
import { COPIED_FILES, leavesOf, OWN_KEYS, type Settings, TRUST_FILES } from './machine-settings.ts';

type Addresses = { readonly [Key in 'url' | 'admin' | 'zone']?: string | undefined };

/** A replica has either its addresses or a zone. */
export function* addressFaults(replicas: readonly Addresses[], gcp: Gcp | null): Iterable<string> {
  for (const [index, { url, admin, zone }] of replicas.entries())
    if (zone === undefined && url === undefined) yield `replica.${index}.${gcp === null ? 'url' : 'zone'}: is missing`;
    else if (zone !== undefined && gcp === null) yield `replica.${index}.zone: needs the table [gcp]`;
    else if (zone !== undefined && (url ?? admin) !== undefined)
      yield `replica.${index}.zone: goes without url and admin, which follow from the name`;
}

/**
 * Finds what `[settings]` must not have: a key that the commands set for each machine, another value in place of a
 * table that they add to, or a URL with credentials.
 */
export function* forbiddenSettings(settings: Settings): Iterable<string> {
  for (const key of OWN_KEYS)
    if (valueAt(settings, key) !== undefined)
      yield `settings.${key}: is decided for each machine by dstack fleet; remove it`;
  // The commands merge each machine's own settings into these tables, which would silently replace a value that is no
  // table.
  for (const key of ['rpc', 'core', 'core.audit', 'core.attestation', 'core.image'])
    if (!isTable(valueAt(settings, key) ?? {})) yield `settings.${key}: must be a table`;
  for (const [key, value] of leavesOf(settings, 'settings'))
    if (/https?:\/\/[^/?#"]*@/i.test(JSON.stringify(value)))
      yield `${key}: must have no user or password, since the host can read a machine's settings`;
}

/** Finds the files that fleet.toml needs and that do not exist. */
export function* missingFiles({ directory, policy, rootCa, settings, isSimulated }: FleetFile): Iterable<string> {
  const files = [
    ['policy', isDatabaseUrl(policy ?? '') ? null : policy] as const,
    ['root_ca', rootCa] as const,
    ...Object.keys(COPIED_FILES).map((key) => [`settings.${key}`, valueAt(settings, key)] as const),
  ];
  for (const [key, file] of files)
    if (typeof file === 'string' && file !== '' && !namedFileExists(file)) yield `${key}: ${file} does not exist`;
  if (isSimulated && !namedFileExists(simulatorFiles(directory).seed))
    yield 'machine.simulated: is only for the fleet.toml in a folder of `dstack dev --replicas`';
}

/** Finds the faults of the [[replica]] entries, such as a name or an address that is used twice. */
export function* replicaFaults(fleet: FleetFile): Iterable<string> {
  const taken = new Set<string>();
  for (const [index, entry] of fleet.replicas.entries()) {
    const { name, url, admin } = entry;
    for (const [key, value] of Object.entries({ name, url, admin })) {
      if (value === null) continue;
      if (taken.has(value)) yield `replica.${index}.${key}: ${value} is there twice`;
      taken.add(value);
      if (fleet.isSimulated && key !== 'name' && !['localhost', '127.0.0.1'].includes(hostOf(value)))
        yield `replica.${index}.${key}: a simulated machine must be on localhost`;
    }
    if (entry.zone !== undefined) yield* gcpReplicaFaults(entry, index);
    else if (!entry.isAdopted) yield* describedReplicaFaults(fleet, entry, index);
  }
}

/** Finds what is missing or wrong in fleet.toml for writing this replica's files and computing its measurement. */
function* describedReplicaFaults(
  { isSimulated, config }: FleetFile,
  { url, admin, shape }: ReplicaEntry,
  index: number,
): Iterable<string> {
  if (admin === null) yield `replica.${index}.admin: is missing; only a replica with adopted = true may have none`;
  else if (admin !== url && new URL(admin).port === new URL(url).port)
    yield `replica.${index}.admin: needs another port; url has the same port, and one host must forward both addresses`;
  const isAmd = shape.key_provider === 'sev-snp';
  const required: (keyof Shape)[] = ['image'];
  if (!isSimulated) required.push('os_image', 'key_provider', 'cpus', 'memory');
  if (!isSimulated && !isAmd) required.push('qemu');
  for (const key of required) if (shape[key] === undefined) yield `machine.${key}: is missing`;
  if (isAmd && !config.sevSnpKeyRelease)
    yield 'settings.core.sev_snp_key_release: must be true, or no KMS on SEV-SNP gets the root keys';
}

/**
 * Finds the settings with which a KMS in a guest would not start. They are refused now, since a machine's settings are
 * measured and cannot be corrected later.
 */
export function* guestFaults({ config, settings, replicas }: FleetFile): Iterable<string> {
  const { authApi, attestation } = config;
  if (authApi.type === 'webhook' && valueAt(settings, 'core.auth_api.webhook.url') === undefined)
    return yield 'settings.core.auth_api.webhook.url: is missing; give the address of `dstack policy serve`';
  if (authApi.type === 'file')
    yield 'settings.core.auth_api.type: a guest cannot read a policy file; use "webhook" with `dstack policy serve`';
  const keys = authApi.type === 'chain' ? [...authApi.providerKeys.values()] : [];
  if (keys.length > 0 && replicas.some(({ isAdopted, zone }) => !isAdopted && zone === undefined))
    yield 'settings.core.auth_api.chain.rpc_urls: a described machine on your own host gets no secrets; use endpoints without key_env and key_file';
  else if (keys.some((key) => !('variable' in key.source)))
    yield 'settings.core.auth_api.chain.rpc_urls: a machine gets no copy of a key_file; use key_env';
  for (const key of attestation.insecureAllowExternalTrustAnchors ? [] : TRUST_FILES)
    if (valueAt(settings, key))
      yield `settings.${key}: a guest does not get a copy of the file that this setting names, so its KMS could not read that file; remove the setting`;
}
