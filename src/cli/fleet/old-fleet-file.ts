// Notices an old copy of fleet.toml. Applying one would replace the present machines by new ones with the earlier values,
// and so give the roots to an image, a policy service or a backup holder that was replaced for a reason.
import { finding, type Finding, Stopped } from './finding.js';
import type { FleetFile, ReplicaEntry } from './fleet-file.js';
import { inputsOf, type Machine, readMachines } from './machines.js';
import { firstSafeEpoch } from './past-leaks.js';
import { namesOf } from './replicas.js';
import { tokenFiles } from './token-files.js';

const HOLDERS = 'settings.core.backup.holders';

/** An entry of fleet.toml with the name of a retired machine, and with values of that machine that were replaced since. */
export interface ReturnedEntry {
  readonly name: string;
  /** The keys of those values. */
  readonly keys: readonly string[];
}

/**
 * Finds the entries that bring back the earlier backup holders, or any value from before a leak. Other values may come
 * back, as when an upgrade is undone.
 */
export function returnedEntries(fleet: FleetFile): ReturnedEntry[] {
  const present = readMachines(fleet);
  const added = fleet.replicas.filter(({ name, isAdopted }) => !isAdopted && !present.some((one) => one.name === name));
  return added.flatMap((entry) => {
    const keys = retiredUnderName(fleet, entry).flatMap((earlier) => {
      const returned = returnedKeys(inputsOf(fleet, entry), earlier, present);
      return isFromBeforeLeak(fleet, earlier) ? returned : returned.filter((key) => key === HOLDERS);
    });
    return keys.length === 0 ? [] : { name: entry.name, keys: [...new Set(keys)] };
  });
}

/** The folder of a second machine that was retired under one name is retired/<name>.2. */
function retiredUnderName(fleet: FleetFile, entry: ReplicaEntry): Machine[] {
  const retired = readMachines(fleet, 'retired').filter(({ isAdopted }) => !isAdopted);
  return retired.filter(({ name }) => name.replace(/\.\d+$/, '') === entry.name);
}

/** The keys whose wanted value is that of the earlier machine, and of no present one. */
function returnedKeys(wanted: Machine['inputs'], earlier: Machine, present: readonly Machine[]): string[] {
  const described = present.filter(({ isAdopted }) => !isAdopted);
  const keys = new Set([earlier, ...described].flatMap(({ inputs }) => Object.keys(inputs)));
  const hasWanted = (key: string, { inputs }: Machine): boolean => inputs[key] === wanted[key];
  if (described.length === 0) return [];
  return [...keys].filter((key) => hasWanted(key, earlier) && !described.some((one) => hasWanted(key, one)));
}

/** The machines after a leak get an admin token that was made for a safe root. */
function isFromBeforeLeak({ directory }: FleetFile, { tokenHash }: Machine): boolean {
  const token = tokenFiles(directory).find(({ hash }) => hash === tokenHash);
  return (token?.firstEpoch ?? 0) < firstSafeEpoch(directory);
}

/** @throws Stopped if fleet.toml seems to be an old copy */
export function demandCurrentFleetFile(fleet: FleetFile): void {
  const returned = returnedEntries(fleet);
  if (returned.length > 0) throw new Stopped('REFUSED', [oldFleetFileFinding(fleet, returned)]);
}

export function oldFleetFileFinding({ path }: FleetFile, entries: readonly ReturnedEntry[]): Finding {
  const keys = new Set(entries.flatMap((entry) => entry.keys));
  return finding('OLD_FLEET_FILE', path, [
    `${path} seems to be an old copy. It lists retired machines (${namesOf(entries)}), with values that were replaced since: ${[...keys].join(', ')}.`,
    'Put the newest fleet.toml back. Each folder in backups/ has a copy from the time of that backup.',
    'Only if you are sure that those values are safe, and want new machines with them, give these entries new names.',
  ]);
}
