// No command rewrites a machine's measured files, because its disk key depends on them.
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
import { FormatError } from '../../lib/errors/format-error.js';
import { DurableFiles } from '../../lib/files/durable-files.js';
import { ImageFolder } from '../../verifier/images/image-folder.js';
import type { KmsMeasurement } from '../dev/kms-measurement.js';
import { readCompose } from '../image/compose-file.js';
import { measureImage } from '../image/measure.js';
import { APP_COMPOSE, EXPECT, firstAppId } from '../init/project.js';
import { type FleetFile, leavesOf, type ReplicaEntry } from './fleet-file.js';
import { platformOfShape, type Shape } from './fleet-schema.js';
import { machineFiles, readCopied } from './machine-files.js';
import { COPIED_FILES, type MachineFacts, withPaths } from './machine-settings.js';
import { readKept } from './run.js';

const RECORD = 'machine.json';

const recordSchema = z.object({
  version: z.literal(1),
  url: z.url(),
  admin: z.url().nullable(),
  isAdopted: z.boolean(),
  measurement: hexText(32).nullable(),
  /** A machine that pins its key provider has this measurement under the VMM of dstack 0.5. */
  secondMeasurement: hexText(32).optional(),
  osImage: hexText(32).nullable(),
  tokenHash: hexText(32).nullable(),
  expectedRoot: z.string().nullable(),
  /** The values of fleet.toml from which it was described, as JSON by their dotted keys. */
  inputs: z.record(z.string(), z.string()),
});

type MachineRecord = Omit<z.infer<typeof recordSchema>, 'version'>;
export type Machine = Readonly<MachineRecord & { name: string; folder: string }>;

const disk = new DurableFiles();
const jsonText = (value: object): string => `${JSON.stringify(value, null, 2)}\n`;

/** The host chooses which of them the machine attests, so all are allowed and removed together. */
export const measurementsOf = (machine: Pick<Machine, 'measurement' | 'secondMeasurement'>): string[] =>
  [machine.measurement, machine.secondMeasurement].flatMap((one) => one ?? []);

export const tokenGenerationOf = ({ inputs }: Machine): number => Number(inputs['machine.token_generation'] ?? 1);

/** Sorted by name. @throws CommandError USAGE for a damaged record */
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
        throw asUsage(error, `the record of ${name} cannot be used`);
      }
    });
}

/** Writes a new machine's files, and computes its measurement from them. @throws CommandError */
export function describeMachine(fleet: FleetFile, entry: ReplicaEntry, facts: MachineFacts): Promise<Machine> {
  return createFolder(fleet, entry, async (folder) => {
    const isPinned = await canPin(fleet, entry.shape);
    const files = machineFiles(fleet, entry, facts, isPinned);
    for (const [name, text] of Object.entries(files)) await disk.writeNew(join(folder, name), text, 0o644);
    const composeHash = hex(sha256(files[APP_COMPOSE]));
    const appId = firstAppId(composeHash);
    const compose = join(folder, APP_COMPOSE);
    const measured = fleet.isSimulated
      ? await (await import('../dev/kms-measurement.js')).computeKmsMeasurement(fleet, appId)
      : { ...(await measure(fleet, entry.shape, compose, isPinned ? '3' : null)), composeHash };
    const { mrAggregated: measurement, osImageHash: osImage } = measured;
    const second = isPinned
      ? { secondMeasurement: (await measure(fleet, entry.shape, compose, '2')).mrAggregated }
      : {};
    const mrAggregated = measurementsOf({ measurement, ...second });
    const place = fleet.version === 1 ? {} : { platforms: [platformOfShape(entry.shape, fleet.isSimulated)] };
    const expected = { composeHashes: [measured.composeHash], osImages: [osImage], mrAggregated, ...place };
    await disk.writeNew(join(folder, EXPECT), jsonText({ version: 1, appId, ...expected, strict: true }), 0o644);
    const { tokenHash, expectedRoot } = facts;
    return {
      isAdopted: false,
      measurement,
      ...second,
      osImage,
      tokenHash,
      expectedRoot,
      inputs: inputsOf(fleet, entry),
    };
  });
}

export function recordAdopted(fleet: FleetFile, entry: ReplicaEntry, measurement: string | null): Promise<Machine> {
  const unknown = { osImage: null, tokenHash: null, expectedRoot: null, inputs: {} };
  return createFolder(fleet, entry, async () => ({ isAdopted: true, measurement, ...unknown }));
}

/** Nothing was measured from the record of an adopted machine, so its admin address can follow the file. */
export function noteAdminAddress({ name: _name, folder, ...record }: Machine, admin: string | null): Promise<void> {
  return disk.replace(join(folder, RECORD), jsonText({ version: 1, ...record, admin }), 0o644);
}

/** The keys of fleet.toml that have changed since the machine was described. An adopted one has only its addresses. */
export function outdatedBy(fleet: FleetFile, entry: ReplicaEntry, machine: Machine): string[] {
  const moved = (['url', 'admin'] as const).filter((key) => entry[key] !== machine[key]);
  if (entry.isAdopted !== machine.isAdopted) return [...moved, 'adopted'];
  if (machine.isAdopted) return moved;
  const [before, now] = [machine.inputs, inputsOf(fleet, entry)];
  return [...moved, ...Object.keys({ ...before, ...now }).filter((key) => before[key] !== now[key])];
}

/** The same for every machine that has changed, by its name. */
export function outdatedMachines(fleet: FleetFile): ReadonlyMap<string, readonly string[]> {
  const changes = readMachines(fleet).map((machine) => {
    const entry = fleet.replicas.find(({ name }) => name === machine.name);
    return [machine.name, entry === undefined ? [] : outdatedBy(fleet, entry, machine)] as const;
  });
  return new Map(changes.filter(([, keys]) => keys.length > 0));
}

/** A sentence if its host can boot a twin with a key provider of the host's own. */
export function unpinnedProvider({ isSimulated }: FleetFile, { name, folder, isAdopted }: Machine): string[] {
  if (isSimulated || isAdopted) return [];
  const { keyProvider, keyProviderId } = readCompose(Buffer.from(readKept(join(folder, APP_COMPOSE))));
  return keyProvider === 'local-sgx' && keyProviderId.length === 0
    ? [`${name} does not pin its key provider: see "The key provider" in docs/reference/fleet-file.md.`]
    : [];
}

/** Moves its folder to `retired/<name>`, or `retired/<name>.2` and so on. */
export async function retireMachine({ directory }: FleetFile, { name, folder }: Machine): Promise<void> {
  const parent = join(directory, 'retired');
  await mkdir(parent, { recursive: true });
  let target = join(parent, name);
  for (let count = 2; existsSync(target); count++) target = join(parent, `${name}.${count}`);
  await disk.rename(folder, target, [parent, dirname(folder), directory]);
}

/** The folder appears whole or not at all. */
async function createFolder(
  { directory }: FleetFile,
  { name, url, admin }: ReplicaEntry,
  fill: (folder: string) => Promise<Omit<MachineRecord, 'url' | 'admin'>>,
): Promise<Machine> {
  const [parent, folder] = [join(directory, 'machines'), join(directory, 'machines', name)];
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
    if (existsSync(folder)) throw new CommandError('REFUSED', `${folder} exists, and a machine is never rewritten`);
    throw asUsage(error, `${name} cannot be described`);
  }
}

/** True if it boots with a pinned key provider under every VMM (notes/image-measurement.md section 7). */
async function canPin({ directory, isSimulated }: FleetFile, shape: Shape): Promise<boolean> {
  // The processor's provider has no id. The VMM of 0.6 starts no pinned machine without MRCONFIGID.
  if (isSimulated || shape.key_provider === 'sev-snp' || shape.config_id === false) return false;
  const { version } = await (await ImageFolder.open(resolve(directory, String(shape.os_image)))).release();
  // An image before 0.6 does not boot with version 3 of MRCONFIGID, which the VMM of 0.6 sets for a pin.
  return !/^v?0\.[0-5]\./.test(version);
}

async function measure(
  { directory }: FleetFile,
  shape: Shape,
  compose: string,
  configIdVersion: '2' | '3' | null,
): Promise<KmsMeasurement> {
  const isAmd = shape.key_provider === 'sev-snp';
  const { json } = await measureImage(resolve(directory, String(shape.os_image)), {
    compose,
    cpus: String(shape.cpus),
    memory: `${shape.memory}M`,
    configId: shape.config_id !== false,
    ...(configIdVersion === null ? {} : { configIdVersion }),
    ...(isAmd
      ? { platform: 'sev-snp', cpuType: String(shape.cpu_type) }
      : { platform: 'tdx', qemu: String(shape.qemu), keyProviderId: String(shape.key_provider) }),
    ...(shape.vm_config === undefined ? {} : { vmConfig: resolve(directory, shape.vm_config) }),
    ...(shape.events === undefined ? {} : { events: shape.events.join() }),
  });
  if (json.is_dev) throw new FormatError('machine.os_image is a development image, which lets the host log in');
  const mrAggregated = (isAmd ? json.sev_snp : json.tdx?.running)?.mr_aggregated;
  if (typeof mrAggregated === 'string') return { mrAggregated, osImageHash: json.os_image_hash };
  const choices = json.candidates?.map(
    ({ condition, events }) => `if ${condition}: events = ${JSON.stringify(events)}`,
  );
  const reasons = choices?.length ? choices : (json.notes ?? []).map((note) => note.replace('--', 'machine.'));
  throw new FormatError(['[machine] does not decide its measurement', ...reasons].join('\n  '));
}

/** Files count by their content, and the OS image by its name, so that the fleet's folder can be moved. */
function inputsOf(
  { version, directory, settings, isSimulated }: FleetFile,
  { shape }: ReplicaEntry,
): Record<string, string> {
  const digest = (file: string): string => {
    const path = resolve(directory, file);
    return existsSync(path) ? hex(sha256(readCopied(path))) : 'missing';
  };
  // The size of the disk is not measured, and a host can enlarge it.
  const { disk: _size, token_generation: generation = 1, ...measured } = shape;
  const token = generation === 1 ? {} : { token_generation: generation };
  const machine = withPaths({ ...measured, ...token, simulated: isSimulated }, ['vm_config', 'extra_ca'], digest);
  const leaves = [
    // The records of version 1 do not have this key.
    ...(version === 1 ? [] : leavesOf(version, 'version')),
    ...leavesOf(
      withPaths(machine, ['os_image'], (path) => basename(path)),
      'machine',
    ),
    ...leavesOf(withPaths(settings, Object.keys(COPIED_FILES), digest), 'settings'),
  ];
  const sorted = (_key: string, value: unknown): unknown =>
    isTable(value) ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1))) : value;
  return Object.fromEntries(leaves.map(([key, value]) => [key, JSON.stringify(value, sorted)]));
}

function asUsage(error: unknown, subject: string): unknown {
  return error instanceof DstackError ? new CommandError('USAGE', `${subject}: ${messageChain(error)}`) : error;
}
