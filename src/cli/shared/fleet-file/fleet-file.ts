// Reads and checks fleet.toml. A fault is a text of the form `dotted.key: cause`. A replica is either adopted, which
// means made by hand, or described, which means that the commands write its files from fleet.toml.
import { kmsConfigErrors } from '../../../app/config-errors.js';
import { type KmsConfig, parseKmsConfig } from '../../../kms/config/kms-config.js';
import { isDatabaseUrl } from '../../../policy-service/database/database-url.js';
import { DEVELOPMENT_ROOT_FILES } from '../../../lib/config/development-root-files.js';
import { parseConfig, readConfiguredText } from '../../../lib/config/load-file.js';
import { isTable, mergeDocuments, valueAt } from '../../../lib/config/merge.js';
import { readToml } from '../../../lib/config/toml.js';
import { messageChain } from '../../../lib/errors/base.js';
import { CommandError } from '../../../lib/errors/command-error.js';
import { ConfigError } from '../../../lib/errors/config-error.js';
import { tryRead } from '../../../lib/errors/format-error.js';
import { readPath } from '../../../lib/files/path.js';
import { readNamed } from '../../run-command.js';
import { fleetSchema, hostOf, type Shape, VMM_CPU_TYPE } from './fleet-schema.js';
import { locateFleetFile, namedFileExists, namedPath, simulatorFiles } from '../fleet-folder/named-files.js';
import { trustedRoots } from '../fleet-folder/roots.js';
import { type Migration, migrate } from './migration.js';
import { lineOfKey } from './key-lines.js';
import { COPIED_FILES, machineSettings, OWN_KEYS, type Settings, withPaths } from './machine-settings.js';
import { MAX_FLEET_FILE_BYTES, resolvePolicy } from './policy-places.js';

export interface ReplicaEntry {
  readonly name: string;
  /** An origin: it has no final slash. */
  readonly url: string;
  readonly admin: string | null;
  /** It was made by hand, and the commands never describe it. */
  readonly isAdopted: boolean;
  /** Paths in it are as written. */
  readonly shape: Shape;
}

/** A checked fleet.toml. Its paths are absolute. */
export interface FleetFile {
  readonly path: string;
  readonly directory: string;
  /** The path of the policy file that is served, or the URL of the database; null if the commands cannot edit the policy. */
  readonly policy: string | null;
  readonly rootCa: string | null;
  /** It has no final slash. */
  readonly rootsUrl: string | null;
  /** The configuration of a described machine, without that machine's own names, admin token and root. */
  readonly config: KmsConfig;
  /** The table `[settings]`. */
  readonly settings: Settings;
  /** Its machines are those of `dstack dev` in this folder. */
  readonly isSimulated: boolean;
  readonly replicas: readonly ReplicaEntry[];
  /** null unless the file on the disk still has `version`. The other fields are those of the migrated file. */
  readonly migration: Migration | null;
  /** Why no machine may be described from it, although the existing ones can be run; null if one may. */
  readonly unfitForNewMachines: CommandError | null;
}

/** `[settings]` is checked as the configuration of this machine, which has no addresses and no real token. */
const SAMPLE_MACHINE = { tokenHash: '0'.repeat(64), expectedRoot: null, peers: [], ownUrls: [], otherUrls: [] };
const TRUST_FILES = ['collateral_file', ...Object.keys(DEVELOPMENT_ROOT_FILES).map((key) => `root_ca.${key}`)].map(
  (key) => `core.attestation.${key}`,
);

/** The file as the user named it, and its text. An error takes its line number from these. */
interface Source {
  readonly path: string;
  readonly text: string;
}

/**
 * Reads and checks fleet.toml. Its table `[settings]` is checked as the configuration of a sample machine.
 * @throws CommandError USAGE with the line and the cause of each fault
 */
export function readFleetFile(givenPath: string): FleetFile {
  const { path, directory } = locateFleetFile(givenPath);
  const { document: stored, text } = readDocument(givenPath);
  const source = { path: givenPath, text };
  const migration = migrate(text, stored);
  const document = migration === null ? stored : withLf(readToml(migration.text));

  const raw = parseTable(source, '', () => parseConfig(fleetSchema, document, ''));
  refuseFaults(source, [...forbiddenSettings(raw.settings)]);
  const { simulated: isSimulated, ...shape } = raw.machine;
  const settings = parseTable(source, 'settings', () => withAbsolutePaths(raw.settings, directory));
  const place = { ...SAMPLE_MACHINE, simulator: isSimulated ? directory : null };
  const sampleSettings = parseTable(source, 'settings', () => machineSettings(withPolicy(settings), place));
  const isRunning = raw.replica.some(({ adopted }) => adopted) || trustedRoots({ directory }).length > 0;
  const { config, unfitForNewMachines } = readSettings(source, sampleSettings, isRunning);
  const fleet = {
    path,
    directory,
    policy: resolvePolicy(directory, raw.policy),
    rootCa: raw.root_ca === undefined ? null : namedPath(directory, raw.root_ca),
    rootsUrl: raw.roots_url ?? null,
    config,
    migration,
    unfitForNewMachines,
    settings,
    isSimulated,
    replicas: raw.replica.map(({ name, url, admin = null, adopted, machine }) => {
      return { name, url, admin, isAdopted: adopted, shape: withDefaultCpuType({ ...shape, ...machine }) };
    }),
  };
  const configFaults = kmsConfigErrors(fleet.config, { value: sampleSettings, files: [], errors: [] });
  refuseFaults(source, [
    ...configFaults.map((fault) => `settings.${fault}`),
    ...missingFiles(fleet),
    ...replicaFaults(fleet),
    ...(fleet.replicas.some(({ isAdopted }) => !isAdopted) ? guestFaults(fleet) : []),
  ]);
  return fleet;
}

/** Adopted replicas need no policy in the file, but a configuration does. `guestFaults` demands one for the others. */
function withPolicy(settings: Settings): Settings {
  const unnamed = { core: { auth_api: { webhook: { url: 'http://localhost' } } } };
  return valueAt(settings, 'core.auth_api') === undefined ? mergeDocuments(settings, unnamed) : settings;
}

/**
 * Running machines may reach their policy in a way that a new one refuses. Their fleet must still be backed up and
 * repaired, so that fault waits until a machine is described.
 */
function readSettings(
  source: Source,
  settings: Settings,
  isRunning: boolean,
): Pick<FleetFile, 'config' | 'unfitForNewMachines'> {
  const read = (document: unknown): KmsConfig => parseTable(source, 'settings', () => parseKmsConfig(document, ''));
  try {
    return { config: read(settings), unfitForNewMachines: null };
  } catch (error) {
    if (!(error instanceof CommandError) || !isRunning) throw error;
    const isOnChain = valueAt(settings, 'core.auth_api.chain') !== undefined;
    const waivers = { insecure_allow_http: true, insecure_allow_public_cas: true };
    const api = isOnChain ? { ...waivers, insecure_allow_few_providers: true } : waivers;
    return { config: read(mergeDocuments(settings, { core: { auth_api: api } })), unfitForNewMachines: error };
  }
}

/**
 * Runs `parse`, and turns its ConfigError into an error with line numbers.
 * @param table the table of fleet.toml that `parse` reads; "" for the whole file
 */
function parseTable<T>(source: Source, table: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw error instanceof ConfigError ? faultError(source, faultsIn(error, table)) : error;
  }
}

function refuseFaults(source: Source, faults: readonly string[]): void {
  if (faults.length > 0) throw faultError(source, faults);
}

/**
 * Resolves each setting that names a file against the folder of fleet.toml. A value that is no valid path is left as it
 * is, for the check of the settings to report.
 */
function withAbsolutePaths(settings: Settings, directory: string): Settings {
  return withPaths(settings, [...Object.keys(COPIED_FILES), ...TRUST_FILES], (file) => {
    const read = tryRead(() => readPath(file));
    return typeof read === 'string' ? namedPath(directory, read) : file;
  });
}

export const hasDatabase = ({ policy }: Pick<FleetFile, 'policy'>): boolean => policy !== null && isDatabaseUrl(policy);

/** Parses a TOML file, with LF in every multi-line value. It returns the text too, in which an error's line number is looked up later. */
function readDocument(path: string): { readonly document: unknown; readonly text: string } {
  try {
    const text = readConfiguredText(path, MAX_FLEET_FILE_BYTES);
    return { document: withLf(readNamed(path, () => readToml(text))), text };
  } catch (error) {
    throw error instanceof ConfigError ? new CommandError('USAGE', messageChain(error)) : error;
  }
}

/** A checkout on Windows changes the line ends of the file, which must change no machine. */
function withLf(value: unknown): unknown {
  if (typeof value === 'string') return value.replaceAll('\r\n', '\n');
  if (Array.isArray(value)) return value.map(withLf);
  return isTable(value) ? Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, withLf(inner)])) : value;
}

/** Splits the message of a ConfigError into faults of the form `dotted.key: cause`. Each key begins with `table`. */
function faultsIn({ message }: ConfigError, table: string): string[] {
  return message
    .replace(/^: /, '')
    .split(/; (?=[\w.]+: |Unrecognized key)/)
    .flatMap((fault) => {
      const [, key = '', cause = ''] = /^(?:([\w.]+): )?(.*)$/s.exec(fault) ?? [];
      const fullKey = (name = ''): string => [table, key, name].filter(Boolean).join('.');
      if (cause.startsWith('Unrecognized key'))
        return [...cause.matchAll(/"(.*?)"/gs)].map(([, name]) => `${fullKey(name)}: is no key of this table`);
      return [`${fullKey()}: ${cause.endsWith('received undefined') ? 'is missing' : cause}`];
    });
}

/**
 * Makes one error of the first ten distinct faults, each with its line. The index in a key such as `replica.1.url` is
 * dropped, since the line shows which replica is meant.
 */
function faultError({ path, text }: Source, faults: readonly string[]): CommandError {
  const lines = [...new Set(faults)].slice(0, 10).map((fault) => {
    const line = lineOfKey(text, fault.slice(0, fault.indexOf(': ')));
    return `${path}, line ${line}: ${fault.replace(/^replica\.\d+/, 'replica')}`;
  });
  return new CommandError('USAGE', lines.join('\n'));
}

/**
 * Finds what `[settings]` must not have: a key that the commands set for each machine, another value in place of a
 * table that they add to, or a URL with credentials.
 */
function* forbiddenSettings(settings: Settings): Iterable<string> {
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

/** Flattens nested tables into pairs of a dotted key and its value. Each key begins with `key`. */
export function leavesOf(value: unknown, key: string): [string, unknown][] {
  if (!isTable(value)) return [[key, value]];
  return Object.entries(value).flatMap(([name, inner]) => leavesOf(inner, `${key}.${name}`));
}

/** Finds the files that fleet.toml needs and that do not exist. */
function* missingFiles({ directory, policy, rootCa, settings, isSimulated }: FleetFile): Iterable<string> {
  const files = [
    ['policy', hasDatabase({ policy }) ? null : policy] as const,
    ['root_ca', rootCa] as const,
    ...Object.keys(COPIED_FILES).map((key) => [`settings.${key}`, valueAt(settings, key)] as const),
  ];
  for (const [key, file] of files)
    if (typeof file === 'string' && file !== '' && !namedFileExists(file)) yield `${key}: ${file} does not exist`;
  if (isSimulated && !namedFileExists(simulatorFiles(directory).seed))
    yield 'machine.simulated: is only for the fleet.toml in a folder of `dstack dev --replicas`';
}

/** Finds the faults of the [[replica]] entries, such as a name or an address that is used twice. */
function* replicaFaults(fleet: FleetFile): Iterable<string> {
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
    if (!entry.isAdopted) yield* describedReplicaFaults(fleet, entry, index);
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

/** Gives a machine on SEV-SNP the processor model of upstream's VMM, unless the file names another. */
function withDefaultCpuType(shape: Shape): Shape {
  return shape.key_provider === 'sev-snp' ? { cpu_type: VMM_CPU_TYPE, ...shape } : shape;
}

/**
 * Finds the settings with which a KMS in a guest would not start. They are refused now, since a machine's settings are
 * measured and cannot be corrected later.
 */
function* guestFaults({ config, settings }: FleetFile): Iterable<string> {
  const { authApi, attestation } = config;
  if (authApi.type === 'webhook' && valueAt(settings, 'core.auth_api.webhook.url') === undefined)
    return yield 'settings.core.auth_api.webhook.url: is missing; give the address of `dstack policy serve`';
  if (authApi.type === 'file')
    yield 'settings.core.auth_api.type: a guest cannot read a policy file; use "webhook" with `dstack policy serve`';
  if (authApi.type === 'chain' && authApi.providerKeys.size > 0)
    yield 'settings.core.auth_api.chain.rpc_urls: a described machine gets no secrets; use endpoints without key_env and key_file';
  for (const key of attestation.insecureAllowExternalTrustAnchors ? [] : TRUST_FILES)
    if (valueAt(settings, key))
      yield `settings.${key}: a guest does not get a copy of the file that this setting names, so its KMS could not read that file; remove the setting`;
}
