// Each machine has a folder in machines/ or retired/, with its record machine.json and its deployment files.
import { existsSync, readdirSync } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { loadConfigFile, parseConfig } from '../../../lib/config/load-file.ts';
import { hexText } from '../../../lib/config/values.ts';
import { decodeExactText } from '../../../lib/encoding/text.ts';
import { DstackError, messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { DurableFiles } from '../../../lib/files/durable-files.ts';
import { APP_COMPOSE } from '../../shared/project/project.ts';
import { keep, readKept } from '../../shared/fleet-folder/disk.ts';
import type { Folder } from '../../shared/fleet-folder/paths.ts';

const RECORD = 'machine.json';

const recordSchema = z.object({
  version: z.literal(1),
  url: z.url(),
  admin: z.url().nullable(),
  isAdopted: z.boolean(),
  measurement: hexText(32).nullable(),
  /** Its measurement under the VMM of upstream dstack 0.5, if that differs. */
  secondMeasurement: hexText(32).optional(),
  osImage: hexText(32).nullable(),
  zone: z.string().optional(),
  device: hexText(32).optional(),
  tokenHash: hexText(32).nullable(),
  expectedRoot: z.string().nullable(),
  /** The values of fleet.toml from which it was described, as JSON by their dotted keys. */
  inputs: z.record(z.string(), z.string()).transform(withLfInputs),
  hasSafeDefaults: z.literal(true).optional(),
  logEnds: z.record(z.string(), z.int()).optional(),
});

/** The fields of machine.json, apart from the machine's addresses. */
export interface Description {
  readonly isAdopted: boolean;
  /**
   * The computed measurement. On Google Cloud it is the verified one, and null until then. For an adopted machine it is
   * the one that the machine showed, if any.
   */
  readonly measurement: string | null;
  readonly secondMeasurement?: string | undefined;
  readonly osImage: string | null;
  /** Only a machine on Google Cloud has a zone, and the device id of the host on which it was last verified. */
  readonly zone?: string | undefined;
  readonly device?: string | undefined;
  readonly tokenHash: string | null;
  /** The public k256 key of the root that it pins; null for the first machine, and for an adopted one. */
  readonly expectedRoot: string | null;
  readonly inputs: Readonly<Record<string, string>>;
  /** Missing for an adopted machine, and for one that was described from a fleet.toml with `version`. */
  readonly hasSafeDefaults?: true | undefined;
}

/** A machine that has a folder in machines/ or retired/. */
export interface Machine extends Description {
  readonly name: string;
  readonly folder: string;
  readonly url: string;
  readonly admin: string | null;
  /** The number of the last record of each of its audit logs, by the log's name, if they were saved at its retirement. */
  readonly logEnds?: Readonly<Record<string, number>> | undefined;
}

/** A record may have the line ends that fleet.toml had at the time. */
function withLfInputs(inputs: Readonly<Record<string, string>>): Record<string, string> {
  // In JSON text, the first alternative skips an escaped backslash.
  const withoutCr = (json: string): string => json.replaceAll(/(\\\\)|\\r(?=\\n)/g, '$1');
  return Object.fromEntries(Object.entries(inputs).map(([key, json]) => [key, withoutCr(json)]));
}

const disk = new DurableFiles();

export const jsonText = (value: object): string => `${JSON.stringify(value, null, 2)}\n`;

/**
 * Reads the records of the present machines, or of the retired ones, sorted by name.
 * @throws CommandError USAGE for a damaged record
 */
export function readMachines({ directory }: Folder, which: 'machines' | 'retired' = 'machines'): Machine[] {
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

/**
 * Rewrites an adopted machine's record with another admin address. Call it for no other machine, since the measured
 * files of any other were written from its addresses.
 */
export function noteAdminAddress({ name: _name, folder, ...record }: Machine, admin: string | null): Promise<void> {
  return disk.replace(join(folder, RECORD), jsonText({ version: 1, ...record, admin }), 0o644);
}

/** Adds `logEnds` to a machine's record, and leaves its other fields as they are written. */
export function saveLogEnds(machine: Machine, logEnds: Readonly<Record<string, number>>): Promise<void> {
  const path = recordFile(machine);
  return disk.replace(path, jsonText({ ...Object(loadConfigFile(path)), logEnds }), 0o644);
}

/** The evidence from which the measurement and the device in a machine's record were taken. */
export const evidenceFile = ({ folder }: Machine): string => join(folder, 'evidence.json');
export const readEvidenceOf = (machine: Machine): Uint8Array => Buffer.from(readKept(evidenceFile(machine)));

export async function saveIdentity(
  machine: Machine,
  identity: Record<'measurement' | 'device', string>,
  evidence: Uint8Array,
): Promise<void> {
  const path = recordFile(machine);
  await keep(evidenceFile(machine), evidence);
  await disk.replace(path, jsonText({ ...Object(loadConfigFile(path)), ...identity }), 0o644);
}

/** Moves a machine's folder to `retired/<name>`. If that name is taken, it uses `retired/<name>.2` and so on. */
export async function retireMachine({ directory }: Folder, { name, folder }: Machine): Promise<void> {
  const parent = join(directory, 'retired');
  await mkdir(parent, { recursive: true });
  let target = join(parent, name);
  for (let count = 2; existsSync(target); count++) target = join(parent, `${name}.${count}`);
  await disk.rename(folder, target, [parent, dirname(folder), directory]);
}

/** A name that begins with a dot is no machine's, so a killed command leaves no half of a folder. */
export async function deleteMachineFolder({ name, folder }: Machine): Promise<void> {
  const parent = dirname(folder);
  const doomed = await mkdtemp(join(parent, `.${name}-`));
  await disk.rename(folder, join(doomed, name), [parent]);
  await rm(doomed, { recursive: true });
}

/** The folder of a machine that is being described. */
export interface Draft {
  /** The path of its app-compose.json. */
  readonly composeFile: string;
  readonly write: (name: string, text: string) => Promise<void>;
}

/**
 * Creates a machine's folder, which appears whole or not at all: it is filled under a temporary name, and then renamed.
 * @param fill writes the machine's files into the temporary folder, and returns the fields of its record
 */
export async function createMachineFolder(
  { directory }: Folder,
  { name, url, admin }: Pick<Machine, 'name' | 'url' | 'admin'>,
  fill: (draft: Draft) => Promise<Description>,
): Promise<Machine> {
  const parent = join(directory, 'machines');
  const folder = join(parent, name);
  await mkdir(parent, { recursive: true });
  const draft = await mkdtemp(join(parent, `.${name}-`));
  const write: Draft['write'] = (file, text) => disk.replace(join(draft, file), text, 0o644);
  try {
    const record = { url, admin, ...(await fill({ composeFile: join(draft, APP_COMPOSE), write })) };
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

function asUsageError(error: unknown, subject: string): unknown {
  return error instanceof DstackError ? new CommandError('USAGE', `${subject}: ${messageChain(error)}`) : error;
}

export const recordFile = ({ folder }: Pick<Machine, 'folder'>): string => join(folder, RECORD);
export const vmFile = ({ folder }: Pick<Machine, 'folder'>): string => join(folder, 'vm.json');
export const appComposeFile = ({ folder }: Machine): string => join(folder, APP_COMPOSE);
export const readAppComposeOf = (machine: Machine): string => readKept(appComposeFile(machine), decodeExactText);

/** The text of a machine's vm.json; "" if it has none. */
export const readVm = (machine: Machine): string => (existsSync(vmFile(machine)) ? readKept(vmFile(machine)) : '');
export const saveVm = (machine: Machine, text: string): Promise<void> => keep(vmFile(machine), text);

/**
 * An event in a machine's life, which a file of that name records: the commands have added it to the policy, it has
 * finished its setup, or nobody could save the end of its audit log.
 */
export type Mark = 'listed' | 'set-up' | 'log-not-saved';

export const hasMark = ({ folder }: Machine, mark: Mark): boolean => existsSync(join(folder, mark));
export const setMark = ({ folder }: Machine, mark: Mark): Promise<void> => keep(join(folder, mark), '');

/** The mark `listed` has the device that was last allowed for the machine, if any. */
export const listedDevice = (machine: Machine): string =>
  hasMark(machine, 'listed') ? readKept(join(machine.folder, 'listed')).trim() : '';

export const markListed = ({ folder }: Machine, device: string | null): Promise<void> =>
  keep(join(folder, 'listed'), device ?? '');

/** The text of a mark log-not-saved that can be cleared. An empty one is for good. */
const UNFETCHED = 'The machine may still have its log.';

/**
 * Records that the end of a machine's log was not fetched. That is for good if a part of the log is lost already, and
 * for an adopted machine: its admin token comes from the environment, which may later have that of other machines.
 */
export async function noteUnfetchedLog(machine: Machine): Promise<void> {
  if (machine.isAdopted) return setMark(machine, 'log-not-saved');
  if (!hasMark(machine, 'log-not-saved')) await keep(join(machine.folder, 'log-not-saved'), `${UNFETCHED}\n`);
}

/** True if fetching the machine's log would make its copy whole. */
export const hasUnfetchedLog = (machine: Machine): boolean =>
  hasMark(machine, 'log-not-saved') && readKept(join(machine.folder, 'log-not-saved')).trim() === UNFETCHED;

export async function forgetUnfetchedLog(machine: Machine): Promise<void> {
  if (hasUnfetchedLog(machine)) await rm(join(machine.folder, 'log-not-saved'));
}
