// Makes the backups of a fleet. A backup is a folder in backups/, with the roots encrypted for the holders. The audit
// logs are saved in audit/.
import { confirmBackup, saveBackup } from '../../kms/backup/save.ts';
import { readBackup } from '../../../kms/backup/backup-file.ts';
import { PARTIAL_RECORD, readState } from '../../../kms/backup/backup-state.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { waitForFacts, whatWasNotChecked, wholeFleetIn } from '../state/demand.ts';
import { about, type Finding, finding, Stopped } from '../finding.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import {
  addFleetFileToBackup,
  addPolicyToBackup,
  createBackup,
  folderOfBackup,
  lastBackup,
  readBackupText,
} from '../folder/backups.ts';
import { auditFolder, backupsFolder } from '../../shared/fleet-folder/paths.ts';
import { saveWorkstation } from '../folder/workstation.ts';
import { judge } from '../judge/judge.ts';
import { settingsDifferingFromFile } from '../judge/health.ts';
import { holdsRootEpoch, requiredRootEpoch } from '../judge/roots.ts';
import { isNewestRootBackedUp } from '../judge/upkeep.ts';
import { sinceLastBackup } from './last-backup.ts';
import { fetchLateLogs } from '../logs/late-logs.ts';
import { observe, type Picture } from '../state/picture.ts';
import { policyCopy } from '../policy/store-contents.ts';
import { type Administered, answersOnAdminPort } from '../state/replicas.ts';
import { refused, type Run, warn } from '../run.ts';
import { mergeReturnedLogFiles, saveLogOf, warnOfGaps } from '../logs/saved-logs.ts';

interface SavedRoots {
  /** A sentence for the operator. */
  readonly advice: string;
  /** The faults for which the policy was not saved with the roots. */
  readonly policyFaults: readonly Finding[];
}

/** `dstack fleet backup`. The roots come first, so that no fault of a log or of the policy prevents their backup. */
export async function backUp(run: Run): Promise<readonly string[]> {
  const picture = await observe(run);
  const { advice, policyFaults } = await saveRoots(run, picture).catch(async (error: unknown) => {
    await saveLogsWithoutRoots(run, picture);
    throw error;
  });
  run.say(advice);
  const faults = [...policyFaults, ...(await saveLogs(run, picture))];
  await fetchLateLogs(run);
  if (faults.length > 0)
    throw new Stopped(
      'REFUSED',
      faults,
      'the roots are saved, but the policy or an audit log is not. Correct this, and repeat the command:',
    );
  const isPartial = (await warnOfGaps(run)) || run.warnings?.some(({ code }) => code === 'LOG_INCOMPLETE') === true;
  const folder = auditFolder(run.fleet);
  return [
    isPartial
      ? `The new audit records are verified, and saved in ${folder}. Some earlier ones are missing: see the warnings.`
      : `The audit logs are verified, and saved in ${folder}.`,
    ...whatWasNotChecked(picture),
  ];
}

/**
 * After a failed backup of the roots, this still saves the audit logs if the fleet has no holders, or if no replica gets
 * an answer from its policy. A KMS exports its roots only for holders and only if its policy answers, but it serves its
 * audit log regardless.
 */
async function saveLogsWithoutRoots(run: Run, picture: Picture): Promise<void> {
  const isPolicyDown = wholeFleetIn(picture).every(({ policyDigest }) => policyDigest === null);
  if (!isPolicyDown && run.fleet.config.backup !== null) return;
  const faults = await saveLogs(run, picture);
  if (faults.length === 0) run.say('The audit logs are saved, but not the roots.');
}

/** Saves the audit log of every replica. Returns a finding for each log that was not saved. */
async function saveLogs(run: Run, picture: Picture): Promise<Finding[]> {
  const faults: Finding[] = [];
  await mergeReturnedLogFiles(run);
  for (const replica of wholeFleetIn(picture)) {
    const { name } = replica;
    try {
      const logs = await saveLogOf(run, replica);
      if (logs === null)
        faults.push(
          finding(
            'LOG_NOT_SAVED',
            name,
            `the audit log of ${name} was not saved, since its admin port offers no audit log to download`,
          ),
        );
    } catch (error) {
      faults.push(finding('LOG_NOT_SAVED', name, messageChain(error)));
    }
  }
  return faults;
}

/**
 * Makes a backup unless the last one is up to date. Every change of an epoch calls it. Returns a sentence for the operator.
 * @param hasSameEpochs true if no epoch has changed since the newest root's first backup, which only a store would show
 */
export async function ensureBackup(run: Run, hasSameEpochs = false): Promise<string> {
  const { config, path } = run.fleet;
  if (config.backup === null) return `No backup was made, since ${path} names no holders.`;
  const picture = await observe(run);
  if (isLastBackupUpToDate(picture, hasSameEpochs))
    return `Every holder needs a copy of the newest folder in ${backupsFolder(run.fleet)}.`;
  return (await saveRoots(run, picture)).advice;
}

/** Makes a backup from the replicas that answer on their admin port. Returns a sentence for the operator. */
export async function backUpFromAny(run: Run, { fleet, replicas }: Picture): Promise<string> {
  const answering = replicas.filter(answersOnAdminPort).map(({ name }) => name);
  const others = fleet.replicas.map(({ name }) => name).filter((name) => !answering.includes(name));
  const narrowed = { ...run, without: [...run.without, ...others] };
  return (await saveRoots(narrowed, await observe(narrowed))).advice;
}

/**
 * True if a replica has been shown a backup of the newest root, and the last backup in backups/ has that root, the
 * files of every machine and the present policy.
 */
function isLastBackupUpToDate(picture: Picture, hasSameEpochs: boolean): boolean {
  const replicas = wholeFleetIn(picture);
  return (
    isNewestRootBackedUp(replicas) &&
    isNewestRootBackedUp(replicas, picture.rootsInLastBackup ?? []) &&
    picture.machines.every(({ name }) => picture.machinesInLastBackup?.includes(name)) &&
    (picture.fleet.policy === null ? hasSameEpochs : sinceLastBackup(picture.fleet, picture.store?.parts) === 'nothing')
  );
}

/**
 * Shows the newest backup to each replica that knows of none, so that it records its roots as backed up. A replica
 * refuses a backup that is for other holders, and every failure is ignored here.
 */
export async function confirmLastBackup({ fleet }: Run, replicas: readonly Administered[]): Promise<void> {
  const file = lastBackup(fleet);
  if (file === null) return;
  const unaware = replicas.filter(({ port }) => port.status.backedUpHash.length === 0);
  await Promise.allSettled(unaware.map(({ port }) => confirmBackup(port.call, readBackupText(file))));
}

/**
 * Makes a new folder in backups/, with the roots, the workstation's files and the policy. It then shows that backup to
 * the replicas that do not yet know the newest root to be backed up.
 */
async function saveRoots(run: Run, picture: Picture): Promise<SavedRoots> {
  const { fleet, say } = run;
  const replicas = wholeFleetIn(picture);
  if (fleet.config.backup === null)
    throw refused(
      `${fleet.path} names no holders in settings.core.backup. See "Name the holders" in docs/guides/backup.md`,
    );
  const newestEpoch = requiredRootEpoch(picture);
  const source = chooseBackupSource(picture, replicas, newestEpoch);

  say(`Backing up the roots up to epoch ${newestEpoch} from ${source.name}.`);
  const file = await exportRoots(run, source, newestEpoch);
  const folder = folderOfBackup(file);
  await saveWorkstation(fleet, fleet.config.backup, folder);
  const settled = await waitForFacts(run, ['policy in force', 'policy']);
  await addFleetFileToBackup(file, fleet.path);
  // A policy with faults is not saved, since a restore would put it in force.
  const isPolicyFaultless = settled.faults.length === 0;
  if (isPolicyFaultless) await savePolicy(fleet, file);
  for (const replica of wholeFleetIn(settled.picture))
    if (hasHoldersOfFleetFile(fleet, replica) && !isNewestRootBackedUp([replica]))
      await confirmBackup(replica.port.call, readBackupText(file));
  const advice = isPolicyFaultless
    ? `Give every holder a copy of ${folder}.`
    : `${folder} has the roots, but no policy, since the policy has a problem that \`dstack fleet status\` shows. Once that is corrected, make another backup.`;
  return { advice, policyFaults: settled.faults };
}

/**
 * True if the replica has the same backup settings as fleet.toml. A replica encrypts its backup
 * for the holders in its own settings.
 */
export function hasHoldersOfFleetFile(fleet: FleetFile, replica: Administered): boolean {
  return !settingsDifferingFromFile(fleet, replica).some((name) => name.startsWith('core.backup'));
}

/**
 * Chooses the replica that exports the backup. It must hold the newest root, and have the holders of fleet.toml. The
 * one with the fewest roots is preferred, since one with an unregistered root would put that into the backup. Among
 * equals, a ready one is preferred.
 * @throws Stopped if no replica qualifies
 */
function chooseBackupSource(picture: Picture, replicas: readonly Administered[], newestEpoch: number): Administered {
  const { fleet } = picture;
  const [source] = replicas
    .filter((one) => holdsRootEpoch(picture, one, newestEpoch) && hasHoldersOfFleetFile(fleet, one))
    .toSorted((a, b) => a.port.roots.length - b.port.roots.length || Number(b.isReady) - Number(a.isReady));
  if (source !== undefined) return source;
  const heading = `no replica can make the backup. That takes a replica which holds root epoch ${newestEpoch}, and which runs with the threshold and the holders of settings.core.backup in ${fleet.path}:`;
  throw new Stopped('REFUSED', about(judge(picture), 'roots', 'health'), heading);
}

/** Writes backup.json into a new folder, and returns its path. The holders of fleet.toml count, and not an outdated peer's. */
async function exportRoots(run: Run, source: Administered, rootEpoch: number): Promise<string> {
  const { backup: file, result } = await createBackup(run.fleet, rootEpoch, (path) =>
    saveBackup(source.port.call, path, run.fleet.config.backup, true),
  );
  const { status = 0, text } = result;
  if (status !== 0) throw refused(...text);
  const state = readState(readBackup(readBackupText(file)));
  if (state?.served.isPartial) warn(run, finding('WARNING', source.name, PARTIAL_RECORD));
  return file;
}

async function savePolicy(fleet: FleetFile, backup: string): Promise<void> {
  const policy = await policyCopy(fleet);
  if (policy !== null) await addPolicyToBackup(backup, String(fleet.policy), policy);
}
