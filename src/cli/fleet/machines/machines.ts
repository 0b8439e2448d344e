// To describe a machine is to write its files and compute its measurement. An adopted machine was made by hand, and has
// only a record. No command rewrites a machine's measured files, because its disk key depends on them.
import { isTable } from '../../../lib/config/merge.ts';
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { readCompose } from '../../image/compose-file.ts';
import { APP_COMPOSE, EXPECT, firstAppId } from '../../shared/project/project.ts';
import { type FleetFile, type ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { platformOfShape } from '../../shared/fleet-file/fleet-schema.ts';
import {
  createMachineFolder,
  type Description,
  type Draft,
  jsonText,
  type Machine,
  readAppComposeOf,
  readMachines,
} from '../folder/machines.ts';
import { imageName, namedFileExists, namedPath } from '../../shared/fleet-folder/named-files.ts';
import { machineFolder } from '../../shared/fleet-folder/paths.ts';
import { machineFiles, readCopied } from './machine-files.ts';
import { COPIED_FILES, leavesOf, type MachineFacts, withPaths } from '../../shared/fleet-file/machine-settings.ts';
import { migratedInputs } from '../../shared/fleet-file/migration.ts';
import { canPinProvider, type Measured, measureReal, measureSimulated } from './measure-machine.ts';

/**
 * The measurements of a machine. One on TDX may have two, and its host's VMM decides which one it
 * attests. So both are allowed and removed together.
 */
export const measurementsOf = (machine: Pick<Machine, 'measurement' | 'secondMeasurement'>): string[] =>
  [machine.measurement, machine.secondMeasurement].flatMap((one) => one ?? []);

/** The device id that was verified, or else the one that fleet.toml states. A stand-in has that of the first entry. */
export function deviceOf({ replicas }: FleetFile, { name, device }: Machine): string | null {
  return device ?? (replicas.find((one) => one.name === name) ?? replicas[0])?.shape.device ?? null;
}

export const tokenGenerationOf = ({ inputs }: Machine): number => Number(inputs['machine.token_generation'] ?? 1);

/** True if it was described from a fleet.toml with `version`, and so has the defaults from before dstack-node 0.8. */
export const isOfEarlierRelease = ({ isAdopted, hasSafeDefaults }: Machine): boolean => !isAdopted && !hasSafeDefaults;

/** The values from which a machine was described, under the keys that fleet.toml has today. */
export const comparableInputs = (machine: Machine): Machine['inputs'] =>
  isOfEarlierRelease(machine) ? migratedInputs(machine.inputs) : machine.inputs;

/** True if a machine that is described now could serve other applications than this one. */
export function hasOtherSettings(fleet: FleetFile, machine: Machine): boolean {
  const changed = differingKeys(machine.inputs, inputsOf(fleet, { shape: {} }));
  return isOfEarlierRelease(machine) || changed.some((key) => key.startsWith('settings.'));
}

function differingKeys(before: Machine['inputs'], now: Machine['inputs']): string[] {
  return Object.keys({ ...before, ...now }).filter((key) => before[key] !== now[key]);
}

/** Writes a new machine's files, and computes its measurement from them. @throws CommandError */
export function describeMachine(fleet: FleetFile, entry: ReplicaEntry, facts: MachineFacts): Promise<Machine> {
  return createMachineFolder(fleet, entry, async (draft) => {
    const { appId, measured } = await writeUniqueFiles(fleet, entry, facts, draft);
    await draft.write(EXPECT, expectFileText(fleet, entry, appId, measured));
    const { composeHash: _composeHash, withHotplug: _withHotplug, ...measurements } = measured;
    const { tokenHash, expectedRoot } = facts;
    return {
      isAdopted: false,
      ...measurements,
      tokenHash,
      expectedRoot,
      inputs: inputsOf(fleet, entry),
      hasSafeDefaults: true,
    };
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
  draft: Draft,
): Promise<{ appId: string; measured: Measured }> {
  const taken = [...readMachines(fleet), ...readMachines(fleet, 'retired')].flatMap(measurementsOf);
  const pinsProvider = await canPinProvider(fleet, entry.shape);
  for (let count = 1; count <= taken.length + 1; count++) {
    const files = machineFiles(fleet, entry, facts, pinsProvider, count === 1 ? undefined : `machine ${count}`);
    for (const [name, text] of Object.entries(files)) await draft.write(name, text);
    const composeHash = hex(sha256(files[APP_COMPOSE]));
    const appId = firstAppId(composeHash);
    const measured = fleet.isSimulated
      ? await measureSimulated(fleet, appId)
      : await measureReal(fleet, entry.shape, { path: draft.composeFile, hash: composeHash }, pinsProvider);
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
    platforms: [platformOfShape(shape, fleet.isSimulated)],
    strict: true,
  });
}

/** @param measurement the one that the machine shows, which is not verified */
function adoptedDescription(measurement: string | null): Description {
  return { isAdopted: true, measurement, osImage: null, tokenHash: null, expectedRoot: null, inputs: {} };
}

/** The machine that adopting this entry would give. Nothing is written. */
export function adoptedMachine(fleet: FleetFile, entry: ReplicaEntry, measurement: string | null): Machine {
  const { name, url, admin } = entry;
  return { name, url, admin, folder: machineFolder(fleet, name), ...adoptedDescription(measurement) };
}

/** Creates the folder and the record of an adopted machine. */
export function recordAdopted(fleet: FleetFile, entry: ReplicaEntry, measurement: string | null): Promise<Machine> {
  return createMachineFolder(fleet, entry, async () => adoptedDescription(measurement));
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
  const zone = entry.zone === machine.zone ? [] : ['zone'];
  return [...moved, ...zone, ...differingKeys(comparableInputs(machine), inputsOf(fleet, entry))];
}

/**
 * For each outdated machine, by its name, the keys of fleet.toml that have changed since it was described. A machine of
 * an earlier release is outdated even if none has.
 */
export function outdatedMachines(fleet: FleetFile): ReadonlyMap<string, readonly string[]> {
  const outdated = new Map<string, readonly string[]>();
  for (const machine of readMachines(fleet)) {
    const entry = fleet.replicas.find(({ name }) => name === machine.name);
    if (entry === undefined) continue;
    const keys = outdatedBy(fleet, entry, machine);
    if (keys.length > 0 || isOfEarlierRelease(machine)) outdated.set(machine.name, keys);
  }
  return outdated;
}

/** True if the commands have described this machine from other values than fleet.toml has now. It gets no root. */
export const differsFromFile = (
  outdated: ReadonlyMap<string, readonly string[]>,
  { name, isAdopted }: Machine,
): boolean => !isAdopted && (outdated.get(name) ?? []).length > 0;

/** Returns a warning if the machine's host could boot a copy of it with a key provider of the host's own. */
export function unpinnedProviderWarning({ isSimulated }: FleetFile, machine: Machine): string[] {
  const { name, isAdopted } = machine;
  if (isSimulated || isAdopted) return [];
  const { keyProvider, keyProviderId } = readCompose(Buffer.from(readAppComposeOf(machine)));
  return keyProvider === 'local-sgx' && keyProviderId.length === 0
    ? [`${name} does not pin its key provider: see "The key provider" in docs/reference/fleet-file.md.`]
    : [];
}

/**
 * The values of fleet.toml from which a machine is described, as JSON by their dotted keys. A file counts by its content,
 * and the OS image by its name, so that the fleet's folder can be moved.
 */
export function inputsOf(
  { directory, settings, isSimulated }: FleetFile,
  { shape }: Pick<ReplicaEntry, 'shape'>,
): Record<string, string> {
  const contentHash = (file: string): string => {
    const path = namedPath(directory, file);
    return namedFileExists(path) ? hex(sha256(readCopied(path))) : 'missing';
  };
  // The size of the disk is not measured, and a host can enlarge it. Nor is the host's device.
  const { disk: _size, device: _device, token_generation: generation = 1, ...measured } = shape;
  // `token_generation` is left out while it is 1. Older records lack that key, and must still compare as equal.
  const machine = {
    ...measured,
    ...(generation === 1 ? {} : { token_generation: generation }),
    simulated: isSimulated,
  };
  const withHashes = withPaths(machine, ['vm_config', 'extra_ca'], contentHash);
  const withImageName = withPaths(withHashes, ['os_image'], (path) => imageName(path));
  const leaves = [
    ...leavesOf(withImageName, 'machine'),
    ...leavesOf(withPaths(settings, Object.keys(COPIED_FILES), contentHash), 'settings'),
  ];
  return Object.fromEntries(leaves.map(([key, value]) => [key, JSON.stringify(value, withSortedKeys)]));
}

/** A replacer for JSON.stringify, with which the order of a table's keys does not matter. */
function withSortedKeys(_key: string, value: unknown): unknown {
  return isTable(value) ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1))) : value;
}
