// Is fleet.toml an old copy, or does it bring back a value that was replaced?
import { type Finding, finding } from '../finding.ts';
import type { Picture } from '../state/picture.ts';

const PUT_NEWEST_BACK =
  'Put the newest fleet.toml back. Each folder in backups/ has a copy from the time of that backup.';

/**
 * Gives at most one finding. OLD_FLEET_FILE stops every command. Any other value from before a leak is only a warning,
 * since an operator may have upgraded at the leak, and may need to undo that.
 */
export function* fleetFileFindings({
  fleet: { path },
  returned,
}: Pick<Picture, 'fleet' | 'returned'>): Iterable<Finding> {
  const { entries, keysOfEntries, holders, keysFromBeforeLeak } = returned;
  if (holders.length > 0)
    yield finding('OLD_FLEET_FILE', path, [
      `${path} seems to be an old copy. It has a key from before a leak, which was replaced since, for these backup holders: ${holders.join(', ')}. The thief could open a backup for that key.`,
      PUT_NEWEST_BACK,
      'If a holder is meant to come back, that holder must make a new key.',
    ]);
  else if (entries.length > 0)
    yield finding('OLD_FLEET_FILE', path, [
      `${path} seems to be an old copy. It lists retired machines (${entries.join(', ')}), with values that were replaced since: ${keysOfEntries.join(', ')}.`,
      PUT_NEWEST_BACK,
      'Only if you are sure that those values are safe, and want new machines with them, give these entries new names.',
    ]);
  else if (keysFromBeforeLeak.length > 0)
    yield finding(
      'VALUE_FROM_BEFORE_LEAK',
      path,
      `${path} has gone back to values from before a leak: ${keysFromBeforeLeak.join(', ')}. If it is an old copy, or one of them led to the leak, put the newest file back, and deploy no machine with them. If a machine with the value that led to the leak has had the new root, treat that as a new leak`,
    );
}
