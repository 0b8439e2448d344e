// A restore brings back the policy and the served epochs of its backup, so an old backup undoes what came after it.
import { existsSync, globSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { readBackup } from '../../kms/backup/backup-file.js';
import { appEpochsOf } from '../../kms/policy/file/file-epochs.js';
import { policyDigest } from '../../kms/policy/file/policy-digest.js';
import type { PolicyParts } from '../../kms/policy/file/policy-format.js';
import { loadPolicy } from '../policy/edit.js';
import type { FleetFile } from './fleet-file.js';
import { readKept } from './run.js';
import { savedRecords } from './saved-logs.js';

/** The newest backup.json beside the file. */
export function lastBackup({ directory }: FleetFile): string | null {
  const file = globSync('backups/*/backup.json', { cwd: directory }).toSorted().at(-1);
  return file === undefined ? null : join(directory, file);
}

/** People and commands take the last name for the newest backup, so it sorts last also after a clock was ahead. */
export function nextBackupFolder(fleet: FleetFile, rootEpoch: number): string {
  const last = basename(dirname(lastBackup(fleet) ?? '')).replace(/T(\d\d)(\d\d)(.*Z).*/, 'T$1:$2:$3');
  const time = new Date(Math.max(Date.now(), Date.parse(last) + 1 || 0)).toISOString().replaceAll(':', '');
  return join(fleet.directory, 'backups', `${time}-root-${rootEpoch}`);
}

/** How the policy has changed since that backup. */
export function sinceLastBackup(fleet: FleetFile): 'nothing' | 'rules' | 'epochs' | 'unsaved' | 'unknown' {
  const [[path], backup] = [fleet.policyFiles, lastBackup(fleet)];
  if (path === undefined || backup === null) return 'unknown';
  const copy = join(dirname(backup), basename(path));
  if (!existsSync(copy)) return 'unsaved';
  const [saved, present] = [loadPolicy(copy).review().parts, loadPolicy(path).review().parts];
  if (!isDeepStrictEqual(epochsIn(saved), epochsIn(present))) return 'epochs';
  return policyDigest(saved) === policyDigest(present) ? 'nothing' : 'rules';
}

/**
 * The applications that have a lower epoch or a narrower mark than in the last saved policy, each with the path of that
 * policy. A rollback counts as confirmed once a saved log has its record from after that backup.
 */
export async function lostSinceBackup(fleet: FleetFile): Promise<ReadonlyMap<string, string>> {
  const [[path], lost] = [fleet.policyFiles, new Map<string, string>()];
  if (path === undefined) return lost;
  const copy = globSync('backups/*/', { cwd: fleet.directory })
    .toSorted()
    .map((folder) => join(fleet.directory, folder, basename(path)))
    .findLast((file) => existsSync(file));
  if (copy === undefined) return lost;
  const [saved, present] = [loadPolicy(copy).review().parts.apps, loadPolicy(path).review().parts.apps];
  const epochs = new Map<unknown, number>();
  for (const [appId, then] of saved ?? []) {
    const now = present?.get(appId);
    if (typeof then !== 'object' || typeof now !== 'object') continue;
    const isMarkKept = then.leak?.composeHashes.every((hash) => now.leak?.composeHashes.includes(hash)) ?? true;
    if (
      isMarkKept &&
      now.currentAppEpoch >= then.currentAppEpoch &&
      (now.leak?.appEpoch ?? -1) >= (then.leak?.appEpoch ?? -1)
    )
      continue;
    lost.set(appId, copy);
    epochs.set(appId, now.currentAppEpoch);
  }
  if (lost.size === 0) return lost;
  const { createdAt } = readBackup(readKept(join(dirname(copy), 'backup.json')));
  for await (const { event, appId, to, time } of savedRecords(fleet))
    if (event === 'rollback' && epochs.get(appId) === to && Date.parse(String(time)) >= createdAt * 1000)
      lost.delete(String(appId));
  return lost;
}

function epochsIn({ general, apps }: PolicyParts): object {
  return [general?.currentRootEpoch, new Map([...appEpochsOf(apps ?? new Map())].filter(([, epoch]) => epoch > 0))];
}
