// Reads and checks fleet.toml. A fault is a text of the form `dotted.key: cause`. A replica is either adopted, which
// means made by hand, or described, which means that the commands write its files from fleet.toml.
import { kmsConfigErrors } from '../../../app/config-errors.ts';
import { type KmsConfig, parseKmsConfig } from '../../../kms/config/kms-config.ts';
import { refuseRelatedCas } from '../../related-cas.ts';
import { isDatabaseUrl } from '../../../policy-service/database/database-url.ts';
import { parseConfig, readConfiguredText } from '../../../lib/config/load-file.ts';
import { isTable, mergeDocuments, valueAt } from '../../../lib/config/merge.ts';
import { readToml } from '../../../lib/config/toml.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { ConfigError } from '../../../lib/errors/config-error.ts';
import { tryRead } from '../../../lib/errors/format-error.ts';
import { readPath } from '../../../lib/files/path.ts';
import { readNamed } from '../../run-command.ts';
import { addressesOn, cloudFaults, gcpOf, withGcpSettings } from './cloud-file.ts';
import { withProviderPins } from './provider-pins.ts';
import { fleetSchema, type Shape, VMM_CPU_TYPE } from './fleet-schema.ts';
import { locateFleetFile, namedPath } from '../fleet-folder/named-files.ts';
import { trustedRoots } from '../fleet-folder/roots.ts';
import { addressFaults, forbiddenSettings, guestFaults, missingFiles, replicaFaults } from './file-faults.ts';
import type { AppEntry, FleetFile, ReplicaEntry } from './entries.ts';
import { migrate } from './migration.ts';
import { lineOfKey } from './key-lines.ts';
import { COPIED_FILES, machineSettings, type Settings, TRUST_FILES, withPaths } from './machine-settings.ts';
import { MAX_FLEET_FILE_BYTES, resolvePolicy } from './policy-places.ts';

export type { AppEntry, FleetFile, ReplicaEntry };

/** `[settings]` is checked as the configuration of this machine, which has no addresses and no real token. */
const SAMPLE_MACHINE = { tokenHash: '0'.repeat(64), expectedRoot: null, peers: [], ownUrls: [], otherUrls: [] };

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
  const gcp = raw.gcp === undefined ? null : gcpOf({ directory }, raw.gcp);
  refuseFaults(source, [...forbiddenSettings(raw.settings), ...addressFaults(raw.replica, gcp)]);
  const { simulated: isSimulated, ...shape } = raw.machine;
  const settings = parseTable(source, 'settings', () =>
    withGcpSettings(withProviderPins(withAbsolutePaths(raw.settings, directory), { directory }), gcp),
  );
  const place = { ...SAMPLE_MACHINE, simulator: isSimulated ? directory : null };
  const sampleSettings = parseTable(source, 'settings', () => machineSettings(withPolicy(settings), place));
  const isRunning = raw.replica.some(({ adopted }) => adopted) || trustedRoots({ directory }).length > 0;
  const { config, unfitForNewMachines } = readSettings(source, sampleSettings, isRunning);
  const fleet = {
    path,
    directory,
    policy: resolvePolicy(directory, raw.policy),
    rootCa: raw.root_ca === undefined ? null : namedPath(directory, raw.root_ca),
    rootsUrl: raw.roots_url ?? (gcp && `https://${gcp.domain}/roots`),
    gcp,
    timelock: raw.timelock ?? null,
    apps: Object.entries(raw.app).map(([name, { compose, enclave = '', id = null, zone = null }]): AppEntry => {
      const file = namedPath(directory, compose ?? enclave);
      return { name, kind: compose === undefined ? 'enclave' : 'compose', file, id, zone };
    }),
    config,
    migration,
    unfitForNewMachines,
    settings,
    isSimulated,
    replicas: raw.replica.map(({ name, url = '', admin = null, zone, adopted, machine }) => {
      const addresses = gcp === null || zone === undefined ? { url, admin } : { ...addressesOn(gcp, name), zone };
      return { name, ...addresses, isAdopted: adopted, shape: withDefaultCpuType({ ...shape, ...machine }) };
    }),
  };
  const configFaults = kmsConfigErrors(fleet.config, { value: sampleSettings, files: [], errors: [] });
  refuseFaults(source, [
    ...configFaults.map((fault) => `settings.${fault}`),
    ...missingFiles(fleet),
    ...replicaFaults(fleet),
    ...cloudFaults(fleet),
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
  const read = (document: unknown): KmsConfig =>
    parseTable(source, 'settings', () => refuseRelatedCas(parseKmsConfig(document, ''), ''));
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

/** The parsed file, unchecked. */
export const readFleetDocument = (path: string): unknown => readDocument(path).document;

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

/** Gives a machine on SEV-SNP the processor model of upstream's VMM, unless the file names another. */
function withDefaultCpuType(shape: Shape): Shape {
  return shape.key_provider === 'sev-snp' ? { cpu_type: VMM_CPU_TYPE, ...shape } : shape;
}
