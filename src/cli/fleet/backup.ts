import { basename, join } from 'node:path';
import { saveLogs } from '../audit/fetch-logs.js';
import { confirmBackup, saveBackup } from '../kms/backup/save.js';
import { isBackedUp, otherSettings, policyFaults } from './findings.js';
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
  run.say(await saveRoots(run, replicas));
  const faults: string[] = [];
  for (const replica of replicas)
    await saveLogOf(run, replica).then(
      (isSaved) => isSaved || faults.push(`${replica.name} does not serve its audit log`),
      (error: unknown) => faults.push(messageChain(error)),
    );
  faults.push(...(await lasting(async () => policyFaults(run.fleet, await wholeFleet(run)))));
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
    : saveRoots(run, replicas);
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

async function saveRoots(run: Run, replicas: readonly Administered[]): Promise<string> {
  const { fleet, say } = run;
  if (fleet.config.backup === null) throw refused(`${fleet.path} names no holders in settings.core.backup`);
  const newest = Math.max(newestRegistered(fleet), ...replicas.map(newestHeld));
  const hasHolders = (one: Administered): boolean =>
    one.port.status.shared_settings.length > 0 &&
    !otherSettings(fleet, one).some((name) => name.startsWith('core.backup'));
  // A replica with a root that nobody has registered would put that into the backup.
  const [source] = replicas
    .filter((one) => newestHeld(one) === newest && hasHolders(one))
    .toSorted(
      (a, b) => a.port.roots.epochs.length - b.port.roots.epochs.length || Number(b.isReady) - Number(a.isReady),
    );
  if (source === undefined)
    throw refused(
      `no replica of release 0.4 or later has both root epoch ${newest} and the holders of ${fleet.path}: run \`dstack fleet apply\``,
    );

  say(`Backing up the roots to epoch ${newest} from ${source.name}.`);
  const folder = join(fleet.directory, 'backups', `${new Date().toISOString().replaceAll(':', '')}-root-${newest}`);
  for (const path of [fleet.path, ...fleet.policyFiles.slice(0, 1)])
    await keep(join(folder, basename(path)), readKept(path));
  const file = join(folder, 'backup.json');
  const { status = 0, text } = await saveBackup(source.port.call, file);
  if (status !== 0) throw refused(...text);
  const unaware = (await wholeFleet(run)).filter((one) => hasHolders(one) && !isBackedUp([one]));
  for (const { port } of unaware) await confirmBackup(port.call, readKept(file));
  return `Give every holder a copy of ${folder}.`;
}
