import { mkdir, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { saveLogs } from '../audit/fetch-logs.js';
import { confirmBackup, saveBackup } from '../kms/backup/save.js';
import { canBackUp, isBackedUp, otherSettings, policyFaults, UPGRADE_FIRST } from './findings.js';
import { newestHeld } from './handover.js';
import { newestRegistered } from './policy-steps.js';
import { type Administered, wholeFleet } from './replicas.js';
import { keep, lasting, readKept, refused, type Run } from './run.js';
import { trustedRoots } from './trusted-roots.js';
import { messageChain } from '../../lib/errors/base.js';
import { lastBackup, sinceLastBackup } from './last-backup.js';

/** `dstack fleet backup`. The roots come first, so that no fault of a log or a policy keeps them in. */
export async function backUp(run: Run): Promise<readonly string[]> {
  const replicas = await wholeFleet(run);
  const { advice, faults } = await saveRoots(run, replicas);
  run.say(advice);
  for (const replica of replicas)
    await saveLogOf(run, replica).then(
      (isSaved) => isSaved || faults.push(`${replica.name} does not serve its audit log`),
      (error: unknown) => faults.push(messageChain(error)),
    );
  if (faults.length > 0)
    throw refused('the roots are saved, but not the rest. Mend this, and repeat the command:', ...faults);
  return [`The audit logs are verified, and saved in ${join(run.fleet.directory, 'audit')}.`];
}

/** Follows every change of an epoch. Returns a sentence for the operator. */
export async function ensureBackup(run: Run): Promise<string> {
  const { config, path, directory } = run.fleet;
  if (config.backup === null) return `No backup was made, since ${path} names no holders.`;
  const replicas = await wholeFleet(run);
  return isBackedUp(replicas) && sinceLastBackup(run.fleet) === 'nothing'
    ? `Every holder needs a copy of the newest folder in ${join(directory, 'backups')}.`
    : (await saveRoots(run, replicas)).advice;
}

/** Shows the newest backup to new replicas. They refuse it if it is for other holders. */
export async function confirmLastBackup({ fleet }: Run, replicas: readonly Administered[]): Promise<void> {
  const file = lastBackup(fleet);
  if (file === null) return;
  const unaware = replicas.filter(({ port }) => port.status.backed_up_hash === '');
  await Promise.allSettled(unaware.map(({ port }) => confirmBackup(port.call, readKept(file))));
}

/** False if that KMS does not serve its log. @throws CommandError REFUSED unless the log verifies */
export async function saveLogOf(
  { fleet, say }: Run,
  { name, port }: Administered,
  onRecord?: Parameters<typeof saveLogs>[3],
): Promise<boolean> {
  say(`Saving and verifying the audit log of ${name}.`);
  const roots = trustedRoots(fleet).map(({ k256_pubkey }) => k256_pubkey);
  const saved = await saveLogs(port.call, join(fleet.directory, 'audit', name), roots, onRecord);
  for (const note of saved?.notes ?? []) say(`Warning: ${name}: ${note}.`);
  if (saved !== null && saved.problems.length > 0)
    throw refused(`the audit log of ${name} does not verify:`, ...saved.problems);
  return saved !== null;
}

/** A policy with faults is not saved, since a restore would put it in force. */
async function saveRoots(run: Run, replicas: readonly Administered[]): Promise<{ advice: string; faults: string[] }> {
  const { fleet, say } = run;
  if (fleet.config.backup === null) throw refused(`${fleet.path} names no holders in settings.core.backup`);
  if (!replicas.some(canBackUp)) throw refused(`no backup was made: ${UPGRADE_FIRST}`);
  const newest = Math.max(newestRegistered(fleet), ...replicas.map(newestHeld));
  const hasHolders = (one: Administered): boolean =>
    canBackUp(one) && !otherSettings(fleet, one).some((name) => name.startsWith('core.backup'));
  // A replica with a root that nobody has registered would put that into the backup.
  const [source] = replicas
    .filter((one) => newestHeld(one) === newest && hasHolders(one))
    .toSorted(
      (a, b) => a.port.roots.epochs.length - b.port.roots.epochs.length || Number(b.isReady) - Number(a.isReady),
    );
  if (source === undefined)
    throw refused(
      `no replica has both root epoch ${newest} and the holders of ${fleet.path}: run \`dstack fleet apply\``,
    );

  say(`Backing up the roots to epoch ${newest} from ${source.name}.`);
  const folder = join(fleet.directory, 'backups', `${new Date().toISOString().replaceAll(':', '')}-root-${newest}`);
  const file = join(folder, 'backup.json');
  await mkdir(folder, { recursive: true });
  const { status = 0, text } = await saveBackup(source.port.call, file).catch(async (error: unknown) => {
    await rm(folder, { recursive: true, force: true });
    throw error;
  });
  if (status !== 0) throw refused(...text);
  let now = replicas;
  const faults = [...(await lasting(async () => policyFaults(fleet, (now = await wholeFleet(run)))))];
  for (const path of [fleet.path, ...(faults.length === 0 ? fleet.policyFiles.slice(0, 1) : [])])
    await keep(join(folder, basename(path)), readKept(path));
  for (const { port } of now.filter((one) => hasHolders(one) && !isBackedUp([one])))
    await confirmBackup(port.call, readKept(file));
  const advice =
    faults.length === 0 ? `Give every holder a copy of ${folder}.` : `${folder} has the roots, but no policy.`;
  return { advice, faults };
}
