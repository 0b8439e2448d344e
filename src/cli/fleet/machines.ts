// Each machine has a folder in machines/, with its record machine.json. To describe a machine is to write its files
// there and compute its measurement. An adopted machine was made by hand, and has only a record. No command rewrites a
// machine's measured files, because its disk key depends on them.
import { existsSync, readdirSync } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { z } from 'zod';
import { loadConfigFile, parseConfig } from '../../lib/config/load-file.js';
import { isTable } from '../../lib/config/merge.js';
import { hexText } from '../../lib/config/values.js';
import { sha256 } from '../../lib/crypto/sha256.js';
import { hex } from '../../lib/encoding/hex.js';
import { DstackError, messageChain } from '../../lib/errors/base.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { DurableFiles } from '../../lib/files/durable-files.js';
import { readCompose } from '../image/compose-file.js';
import { APP_COMPOSE, EXPECT, firstAppId } from '../init/project.js';
import { type FleetFile, leavesOf, type ReplicaEntry } from './fleet-file.js';
import { platformOfShape } from './fleet-schema.js';
import { machineFiles, readCopied } from './machine-files.js';
import { COPIED_FILES, type MachineFacts, withPaths } from './machine-settings.js';
import { canPinProvider, type Measured, measureReal, measureSimulated } from './measure-machine.js';
import { readKept } from './run.js';

const RECORD = 'machine.json';

const recordSchema = z.object({
  version: z.literal(1),
  url: z.url(),
  admin: z.url().nullable(),
  isAdopted: z.boolean(),
  measurement: hexText(32).nullable(),
  /** A machine that pins its key provider has this measurement under the VMM of upstream dstack 0.5. */
  secondMeasurement: hexText(32).optional(),
  osImage: hexText(32).nullable(),
  tokenHash: hexText(32).nullable(),
  expectedRoot: z.string().nullable(),
  /** The values of fleet.toml from which it was described, as JSON by their dotted keys. */
  inputs: z.record(z.string(), z.string()),
});

/** The fields of machine.json, apart from the machine's addresses. */
interface Description {
  readonly isAdopted: boolean;
  /** The computed measurement. For an adopted machine it is the one that the machine showed, if any. */
  readonly measurement: string | null;
  readonly secondMeasurement?: string | undefined;
  readonly osImage: string | null;
  readonly tokenHash: string | null;
  /** The public k256 key of the root that it pins; null for the first machine, and for an adopted one. */
  readonly expectedRoot: string | null;
  readonly inputs: Readonly<Record<string, string>>;
}

/** A machine that has a folder in machines/ or retired/. */
export interface Machine extends Description {
  readonly name: string;
  readonly folder: string;
  readonly url: string;
  readonly admin: string | null;
}

const disk = new DurableFiles();
const jsonText = (value: object): string => `${JSON.stringify(value, null, 2)}\n`;

/**
 * The measurements of a machine. One that pins its key provider has two, and its host's VMM decides which one it
 * attests. So both are allowed and removed together.
 */
export const measurementsOf = (machine: Pick<Machine, 'measurement' | 'secondMeasurement'>): string[] =>
  [machine.measurement, machine.secondMeasurement].flatMap((one) => one ?? []);

export const tokenGenerationOf = ({ inputs }: Machine): number => Number(inputs['machine.token_generation'] ?? 1);

/**
 * Reads the records of the present machines, or of the retired ones, sorted by name.
 * @throws CommandError USAGE for a damaged record
 */
export function readMachines(
  { directory }: Pick<FleetFile, 'directory'>,
  which: 'machines' | 'retired' = 'machines',
): Machine[] {
  const parent = join(directory, which);
  return (existsSync(parent) ? readdirSync(parent, { withFileTypes: true }) : [])
    .filter((entry) => !entry.isFile() && !entry.name.startsWith('.'))
    .map(({ name }) => name)
    .toSorted()
    .map((name) => {
      const path = join(parent, name, RECORD);
      try {
        const { version: _version, ...record } = parseConfig(recordSchema, loadConfigFile(path), path);
        return { ...record, name, folder: dirname(path) };
      } catch (error) {
        throw asUsageError(error, `the record of ${name} cannot be used`);
      }
    });
}

/** Writes a new machine's files, and computes its measurement from them. @throws CommandError */
export function describeMachine(fleet: FleetFile, entry: ReplicaEntry, facts: MachineFacts): Promise<Machine> {
  return createMachineFolder(fleet, entry, async (folder) => {
    const { appId, measured } = await writeUniqueFiles(fleet, entry, facts, folder);
    await disk.writeNew(join(folder, EXPECT), expectFileText(fleet, entry, appId, measured), 0o644);
    const { composeHash: _composeHash, ...measurements } = measured;
    const { tokenHash, expectedRoot } = facts;
    return { isAdopted: false, ...measurements, tokenHash, expectedRoot, inputs: inputsOf(fleet, entry) };
  });
}

/**
 * Writes a machine's files so that no other machine has or had its measurement, with a salt if necessary. Neither a name
 * nor a port is measured. So allowing a successor could otherwise allow a revoked machine again, with its disk.
 */
async function writeUniqueFiles(
  fleet: FleetFile,
  entry: ReplicaEntry,
  facts: MachineFacts,
  folder: string,
): Promise<{ appId: string; measured: Measured }> {
  const taken = [...readMachines(fleet), ...readMachines(fleet, 'retired')].flatMap(measurementsOf);
  const pinsProvider = await canPinProvider(fleet, entry.shape);
  for (let count = 1; count <= taken.length + 1; count++) {
    const files = machineFiles(fleet, entry, facts, pinsProvider, count === 1 ? undefined : `machine ${count}`);
    for (const [name, text] of Object.entries(files)) await disk.replace(join(folder, name), text, 0o644);
    const composeHash = hex(sha256(files[APP_COMPOSE]));
    const appId = firstAppId(composeHash);
    const measured = fleet.isSimulated
      ? await measureSimulated(fleet, appId)
      : await measureReal(fleet, entry.shape, { path: join(folder, APP_COMPOSE), hash: composeHash }, pinsProvider);
    if (!measurementsOf(measured).some((one) => taken.includes(one))) return { appId, measured };
  }
  throw new CommandError('USAGE', 'its measurement is that of another machine, and does not depend on its files');
}

/** The text of expect.json, with which `dstack verify` checks the running machine. */
function expectFileText(fleet: FleetFile, { shape }: ReplicaEntry, appId: string, measured: Measured): string {
  return jsonText({
    version: 1,
    appId,
    composeHashes: [measured.composeHash],
    osImages: [measured.osImage],
    mrAggregated: measurementsOf(measured),
    ...(fleet.version === 1 ? {} : { platforms: [platformOfShape(shape, fleet.isSimulated)] }),
    strict: true,
  });
}

/** @param measurement the one that the machine shows, which is not verified */
function adoptedDescription(measurement: string | null): Description {
  return { isAdopted: true, measurement, osImage: null, tokenHash: null, expectedRoot: null, inputs: {} };
}

/** The machine that adopting this entry would give. Nothing is written. */
export function adoptedMachine({ directory }: FleetFile, entry: ReplicaEntry, measurement: string | null): Machine {
  const { name, url, admin } = entry;
  return { name, url, admin, folder: join(directory, 'machines', name), ...adoptedDescription(measurement) };
}

/** Creates the folder and the record of an adopted machine. */
export function recordAdopted(fleet: FleetFile, entry: ReplicaEntry, measurement: string | null): Promise<Machine> {
  return createMachineFolder(fleet, entry, async () => adoptedDescription(measurement));
}

/**
 * Rewrites an adopted machine's record with another admin address. Call it for no other machine, since the measured
 * files of any other were written from its addresses.
 */
export function noteAdminAddress({ name: _name, folder, ...record }: Machine, admin: string | null): Promise<void> {
  return disk.replace(join(folder, RECORD), jsonText({ version: 1, ...record, admin }), 0o644);
}

/**
 * A further sentence for a message about a wrong address, or "" unless the machine is adopted. Its record has the url
 * and the measurement from its adoption. After a wrong url, that is another KMS's measurement, which retiring would revoke.
 */
export function adoptAgainAdvice({ name, folder, isAdopted }: Machine): string {
  if (!isAdopted) return '';
  return `. If ${name} was adopted with a wrong url, also delete ${folder}, so that \`dstack fleet apply\` adopts it again`;
}

/**
 * Returns the advice for an adopted machine whose url in fleet.toml has changed, and null for any other machine. Such a
 * machine must be adopted again. Retiring it would revoke the measurement in its record, which may belong to another KMS.
 */
export function changedUrlAdvice(machine: Machine, changedKeys: readonly string[]): string | null {
  const { name, url, folder, isAdopted } = machine;
  if (!isAdopted || !changedKeys.includes('url') || changedKeys.includes('adopted')) return null;
  return `${name} was adopted at ${url}, and the fleet file now has another url for it. Delete ${folder}, and run \`dstack fleet apply\`, which adopts it at the new url. Renaming or removing the entry instead would retire the KMS at ${url}`;
}

/**
 * The keys of fleet.toml that have changed since the machine's record was written. For an adopted machine, only the
 * addresses and the key `adopted` are compared.
 */
export function outdatedBy(fleet: FleetFile, entry: ReplicaEntry, machine: Machine): string[] {
  const moved = (['url', 'admin'] as const).filter((key) => entry[key] !== machine[key]);
  if (entry.isAdopted !== machine.isAdopted) return [...moved, 'adopted'];
  if (machine.isAdopted) return moved;
  const before = machine.inputs;
  const now = inputsOf(fleet, entry);
  return [...moved, ...Object.keys({ ...before, ...now }).filter((key) => before[key] !== now[key])];
}

/** For each outdated machine, by its name, the keys of fleet.toml that have changed since it was described. */
export function outdatedMachines(fleet: FleetFile): ReadonlyMap<string, readonly string[]> {
  const changes = readMachines(fleet).map((machine) => {
    const entry = fleet.replicas.find(({ name }) => name === machine.name);
    return [machine.name, entry === undefined ? [] : outdatedBy(fleet, entry, machine)] as const;
  });
  return new Map(changes.filter(([, keys]) => keys.length > 0));
}

/** Returns a warning if the machine's host could boot a copy of it with a key provider of the host's own. */
export function unpinnedProviderWarning({ isSimulated }: FleetFile, { name, folder, isAdopted }: Machine): string[] {
  if (isSimulated || isAdopted) return [];
  const { keyProvider, keyProviderId } = readCompose(Buffer.from(readKept(join(folder, APP_COMPOSE))));
  return keyProvider === 'local-sgx' && keyProviderId.length === 0
    ? [`${name} does not pin its key provider: see "The key provider" in docs/reference/fleet-file.md.`]
    : [];
}

/** Moves a machine's folder to `retired/<name>`. If that name is taken, it uses `retired/<name>.2` and so on. */
export async function retireMachine({ directory }: FleetFile, { name, folder }: Machine): Promise<void> {
  const parent = join(directory, 'retired');
  await mkdir(parent, { recursive: true });
  let target = join(parent, name);
  for (let count = 2; existsSync(target); count++) target = join(parent, `${name}.${count}`);
  await disk.rename(folder, target, [parent, dirname(folder), directory]);
}

/**
 * Creates a machine's folder, which appears whole or not at all: it is filled under a temporary name, and then renamed.
 * @param fill writes the machine's files into the temporary folder, and returns the fields of its record
 */
async function createMachineFolder(
  { directory }: FleetFile,
  { name, url, admin }: ReplicaEntry,
  fill: (folder: string) => Promise<Description>,
): Promise<Machine> {
  const parent = join(directory, 'machines');
  const folder = join(parent, name);
  await mkdir(parent, { recursive: true });
  const draft = await mkdtemp(join(parent, `.${name}-`));
  try {
    const record = { url, admin, ...(await fill(draft)) };
    await disk.writeNew(join(draft, RECORD), jsonText({ version: 1, ...record }), 0o644);
    await disk.syncDirectory(draft);
    await disk.rename(draft, folder, [parent, directory]);
    return { ...record, name, folder };
  } catch (error) {
    await rm(draft, { recursive: true, force: true });
    if (existsSync(folder))
      throw new CommandError('REFUSED', `${folder} exists, and a machine's deployment files are never rewritten`);
    throw asUsageError(error, `machines/${name} could not be created`);
  }
}

/**
 * The values of fleet.toml from which a machine is described, as JSON by their dotted keys. A file counts by its content,
 * and the OS image by its name, so that the fleet's folder can be moved.
 */
export function inputsOf(
  { version, directory, settings, isSimulated }: FleetFile,
  { shape }: ReplicaEntry,
): Record<string, string> {
  const contentHash = (file: string): string => {
    const path = resolve(directory, file);
    return existsSync(path) ? hex(sha256(readCopied(path))) : 'missing';
  };
  // The size of the disk is not measured, and a host can enlarge it.
  const { disk: _size, token_generation: generation = 1, ...measured } = shape;
  // `version` and `token_generation` are left out while they are 1. Older records lack these keys, and must still
  // compare as equal.
  const machine = {
    ...measured,
    ...(generation === 1 ? {} : { token_generation: generation }),
    simulated: isSimulated,
  };
  const withHashes = withPaths(machine, ['vm_config', 'extra_ca'], contentHash);
  const withImageName = withPaths(withHashes, ['os_image'], (path) => basename(path));
  const leaves = [
    ...(version === 1 ? [] : leavesOf(version, 'version')),
    ...leavesOf(withImageName, 'machine'),
    ...leavesOf(withPaths(settings, Object.keys(COPIED_FILES), contentHash), 'settings'),
  ];
  return Object.fromEntries(leaves.map(([key, value]) => [key, JSON.stringify(value, withSortedKeys)]));
}

/** A replacer for JSON.stringify, with which the order of a table's keys does not matter. */
function withSortedKeys(_key: string, value: unknown): unknown {
  return isTable(value) ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1))) : value;
}

function asUsageError(error: unknown, subject: string): unknown {
  return error instanceof DstackError ? new CommandError('USAGE', `${subject}: ${messageChain(error)}`) : error;
}
