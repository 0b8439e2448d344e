import { mkdir, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { confirmBackup, saveBackup } from '../kms/backup/save.js';
import { readBackup } from '../../kms/backup/backup-file.js';
import { PARTIAL_RECORD, readState } from '../../kms/backup/backup-state.js';
import { messageChain } from '../../lib/errors/base.js';
import { settle, uncheckedIn, wholeFleetIn } from './demand.js';
import { about, type Finding, finding, Stopped, stoppedAt } from './finding.js';
import { judge } from './judge.js';
import { holds, newestRoot, otherSettings } from './judge/roots.js';
import { isBackedUp, UPGRADE_FIRST } from './judge/upkeep.js';
import { lastBackup, nextBackupFolder, policyCopyName, sinceLastBackup } from './last-backup.js';
import { observe, type Picture } from './picture.js';
import { policyCopy } from './policy-steps.js';
import { type Administered, isFrom04 } from './replicas.js';
import { keep, readKept, refused, type Run, warn } from './run.js';
import { saveWorkstation } from './save-workstation.js';
import { mergeReturned, saveLogOf, warnOfGaps } from './saved-logs.js';

/** `dstack fleet backup`. The roots come first, so that no fault of a log or a policy keeps them in. */
export async function backUp(run: Run): Promise<readonly string[]> {
  const picture = await observe(run);
  const { advice, faults } = await saveRoots(run, picture).catch(async (error: unknown) => {
    // A KMS exports its roots only with the policy's consent, and needs none for its log.
    const isMute = wholeFleetIn(picture).every(({ policyDigest }) => policyDigest === null);
    if (isMute && (await saveLogs(run, picture)).length === 0) run.say('The audit logs are saved, but not the roots.');
    throw error;
  });
  run.say(advice);
  faults.push(...(await saveLogs(run, picture)));
  if (faults.length > 0)
    throw new Stopped('REFUSED', faults, 'the roots are saved, but not the rest. Mend this, and repeat the command:');
  const isPartial = (await warnOfGaps(run)) || run.warnings?.some(({ code }) => code === 'LOG_INCOMPLETE') === true;
  const folder = join(run.fleet.directory, 'audit');
  return [
    isPartial
      ? `The new audit records are verified, and saved in ${folder}. Some earlier ones are missing: see the warnings.`
      : `The audit logs are verified, and saved in ${folder}.`,
    ...uncheckedIn(picture),
  ];
}

/** Returns a finding for each log that was not saved. */
async function saveLogs(run: Run, picture: Picture): Promise<Finding[]> {
  const faults: Finding[] = [];
  await mergeReturned(run);
  for (const replica of wholeFleetIn(picture)) {
    const fault = await saveLogOf(run, replica).then(
      (logs) => (logs !== null ? null : `${replica.name} does not serve its audit log`),
      (error: unknown) => messageChain(error),
    );
    if (fault !== null) faults.push(finding('LOG_NOT_SAVED', replica.name, fault));
  }
  return faults;
}

/** Follows every change of an epoch. Returns a sentence for the operator. */
export async function ensureBackup(run: Run): Promise<string> {
  const { config, path, directory } = run.fleet;
  if (config.backup === null) return `No backup was made, since ${path} names no holders.`;
  const picture = await observe(run);
  const replicas = wholeFleetIn(picture);
  return isBackedUp(replicas) &&
    isBackedUp(replicas, picture.rootsInLastBackup ?? []) &&
    picture.machines.every(({ name }) => picture.machinesInLastBackup?.includes(name)) &&
    sinceLastBackup(run.fleet, picture.files[0]?.parts) === 'nothing'
    ? `Every holder needs a copy of the newest folder in ${join(directory, 'backups')}.`
    : (await saveRoots(run, picture)).advice;
}

/** Shows the newest backup to new replicas. They refuse it if it is for other holders. */
export async function confirmLastBackup({ fleet }: Run, replicas: readonly Administered[]): Promise<void> {
  const file = lastBackup(fleet);
  if (file === null) return;
  const unaware = replicas.filter(({ port }) => port.status.backedUpHash.length === 0);
  await Promise.allSettled(unaware.map(({ port }) => confirmBackup(port.call, readKept(file))));
}

/** A policy with faults is not saved, since a restore would put it in force. */
async function saveRoots(run: Run, picture: Picture): Promise<{ advice: string; faults: Finding[] }> {
  const { fleet, say } = run;
  const replicas = wholeFleetIn(picture);
  if (fleet.config.backup === null) throw refused(`${fleet.path} names no holders in settings.core.backup`);
  if (!replicas.some(isFrom04)) throw stoppedAt('BACKUP_NEEDS_UPGRADE', '', `no backup was made: ${UPGRADE_FIRST}`);
  const newest = newestRoot(picture);
  const hasHolders = (one: Administered): boolean =>
    isFrom04(one) && !otherSettings(fleet, one).some((name) => name.startsWith('core.backup'));
  // A replica with a root that nobody has registered would put that into the backup.
  const [source] = replicas
    .filter((one) => holds(picture, one, newest) && hasHolders(one))
    .toSorted((a, b) => a.port.roots.length - b.port.roots.length || Number(b.isReady) - Number(a.isReady));
  if (source === undefined)
    throw new Stopped(
      'REFUSED',
      about(judge(picture), 'roots', 'health'),
      `no replica has both root epoch ${newest} and the holders of ${fleet.path}:`,
    );

  say(`Backing up the roots to epoch ${newest} from ${source.name}.`);
  const folder = nextBackupFolder(fleet, newest);
  const file = join(folder, 'backup.json');
  await mkdir(folder, { recursive: true });
  const { status = 0, text } = await saveBackup(source.port.call, file).catch(async (error: unknown) => {
    await rm(folder, { recursive: true, force: true });
    throw error;
  });
  if (status !== 0) throw refused(...text);
  if (readState(readBackup(readKept(file)))?.served.isPartial)
    warn(run, finding('WARNING', source.name, PARTIAL_RECORD));
  await saveWorkstation(fleet, fleet.config.backup, folder);
  const { picture: now, faults } = await settle(run, ['policy in force', 'policy']);
  await keep(join(folder, basename(fleet.path)), readKept(fleet.path));
  const policy = faults.length === 0 ? await policyCopy(fleet) : null;
  if (policy !== null) await keep(join(folder, policyCopyName(String(fleet.policyFiles[0]))), policy);
  for (const { port } of wholeFleetIn(now).filter((one) => hasHolders(one) && !isBackedUp([one])))
    await confirmBackup(port.call, readKept(file));
  const advice =
    faults.length === 0 ? `Give every holder a copy of ${folder}.` : `${folder} has the roots, but no policy.`;
  return { advice, faults };
}
