// Notices values of fleet.toml that were replaced and have come back, as with an old copy of that file. New machines
// with those values could give the roots to an image, a policy service or a backup holder that was replaced for a reason.
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { type Machine, readMachines } from '../folder/machines.ts';
import { listedName } from '../../shared/fleet-folder/paths.ts';
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import { comparableInputs, inputsOf } from './machines.ts';

const HOLDERS = 'settings.core.backup.holders';

/** A value has returned if a retired machine had it, no present machine has it, and fleet.toml has it. */
export interface ReturnedValues {
  /** The new entries that have the name of a retired machine, and its holders or any of its values from before a leak. */
  readonly entries: readonly string[];
  /** The keys of those values. */
  readonly keysOfEntries: readonly string[];
  /** The names of the backup holders whose key from before a leak has returned, whatever the entries are called. */
  readonly holders: readonly string[];
  /** The keys of all values from before a leak that have returned, whatever the entries are called. */
  readonly keysFromBeforeLeak: readonly string[];
}

export const NOTHING_RETURNED: ReturnedValues = { entries: [], keysOfEntries: [], holders: [], keysFromBeforeLeak: [] };

export function returnedValues(fleet: FleetFile): ReturnedValues {
  const isDescribed = ({ isAdopted }: Machine | ReplicaEntry): boolean => !isAdopted;
  const present = readMachines(fleet).filter(isDescribed);
  const retired = readMachines(fleet, 'retired').filter(isDescribed);
  if (present.length === 0 || retired.length === 0) return NOTHING_RETURNED;
  const beforeLeak = machinesFromBeforeLeak(fleet, retired);
  const listed = fleet.replicas.filter(isDescribed);
  const keysFrom = (entry: ReplicaEntry, earlier: readonly Machine[]): string[] =>
    returnedKeys(inputsOf(fleet, entry), earlier, present);

  const added = listed.filter(({ name }) => !present.some((machine) => machine.name === name));
  const returnedEntries = added
    .map((entry) => {
      const fromBeforeLeak = keysFrom(entry, namesakes(entry, beforeLeak));
      const holders = keysFrom(entry, namesakes(entry, retired)).filter((key) => key === HOLDERS);
      return { name: entry.name, keys: [...fromBeforeLeak, ...holders] };
    })
    .filter(({ keys }) => keys.length > 0);
  return {
    entries: returnedEntries.map(({ name }) => name),
    keysOfEntries: [...new Set(returnedEntries.flatMap(({ keys }) => keys))],
    holders: returnedHolders(fleet, beforeLeak, present),
    keysFromBeforeLeak: [...new Set(listed.flatMap((entry) => keysFrom(entry, beforeLeak)))],
  };
}

/** The machines after a leak get an admin token that was made for a safe root. */
function machinesFromBeforeLeak(fleet: FleetFile, machines: readonly Machine[]): Machine[] {
  const safeEpoch = recordsOf(fleet).firstSafeEpoch;
  if (safeEpoch === 0) return [];
  const safeTokens = recordsOf(fleet).tokens.filter(({ firstEpoch }) => firstEpoch >= safeEpoch);
  return machines.filter(({ tokenHash }) => !safeTokens.some(({ hash }) => hash === tokenHash));
}

function namesakes(entry: ReplicaEntry, retired: readonly Machine[]): Machine[] {
  return retired.filter(({ name }) => listedName(name) === entry.name);
}

/** The keys whose wanted value is that of an earlier machine, and of no present one. */
function returnedKeys(wanted: Machine['inputs'], earlier: readonly Machine[], present: readonly Machine[]): string[] {
  const keys = new Set([...earlier, ...present].flatMap((machine) => Object.keys(comparableInputs(machine))));
  const hasWanted = (machines: readonly Machine[], key: string): boolean =>
    machines.some((machine) => comparableInputs(machine)[key] === wanted[key]);
  return [...keys].filter((key) => hasWanted(earlier, key) && !hasWanted(present, key));
}

/** The names of the holders in fleet.toml whose key an earlier machine has, and no present one. */
function returnedHolders({ config }: FleetFile, earlier: readonly Machine[], present: readonly Machine[]): string[] {
  const hasKey = (machines: readonly Machine[], recipient: string): boolean =>
    machines.some(({ inputs }) => inputs[HOLDERS]?.includes(recipient));
  const holders = config.backup?.holders ?? [];
  return holders
    .filter(({ recipient }) => hasKey(earlier, recipient) && !hasKey(present, recipient))
    .map(({ name }) => name);
}
