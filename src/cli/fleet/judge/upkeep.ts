// Finds faults in the routine care of a fleet: wrong clocks, the replicas' own warnings, and missing backups. They stop
// no command, but cost something if nobody corrects them.
import { hex } from '../../../lib/encoding/hex.ts';
import { shellWord } from '../../shell-word.ts';
import { BACKUP, type Finding, finding } from '../finding.ts';
import { hasDatabase } from '../../shared/fleet-file/fleet-file.ts';
import { CURRENT_CA } from '../../shared/fleet-folder/paths.ts';
import { commandDuring } from '../leak/open-leak.ts';
import type { Picture } from '../state/picture.ts';
import {
  type Administered,
  answersOnAdminPort,
  namesOf,
  newestHeldRootEpoch,
  type Replica,
  serves,
  type Serving,
} from '../state/replicas.ts';
import { howToGiveToken, howToMakeRoom } from './disks.ts';
import { textOfCheck } from './health.ts';

/** Milliseconds. A token lasts as long by default. */
const CLOCK_TOLERANCE_MS = 300_000;
/** A replica's own warnings from these checks are dropped, since the files in judge/ make the same comparisons. */
const COMPARING_CHECKS = new Set(['replicas', 'backup', 'epochs']);

/** The chain hash of the newest root of which this replica has been shown a stored backup; "" if there is none. */
const backupReceiptOf = ({ port }: Administered): string => hex(port.status.backedUpHash);

/**
 * True if a backup has the newest registered root that these replicas hold. A backup is known by a chain hash, which
 * covers one root and all earlier ones, so the hash of that root or of a later one counts.
 * @param hashes the chain hashes of backups; by default, of those that the replicas have been shown as stored
 */
export function isNewestRootBackedUp(
  replicas: readonly Administered[],
  hashes: readonly string[] = replicas.map(backupReceiptOf),
): boolean {
  const newest = Math.max(...replicas.map(newestHeldRootEpoch));
  return replicas.some(({ port }) => port.roots.slice(newest).some(({ chainHash }) => hashes.includes(chainHash)));
}

/**
 * True if the last backup in this folder is sound, and a replica has been shown a stored backup with a later root. That
 * is so after a colleague's rotation, since a team does not share backups/.
 */
function isLastBackupSuperseded({ rootsInLastBackup }: Picture, replicas: readonly Administered[]): boolean {
  const saved = rootsInLastBackup ?? [];
  const isOfThisFleet = replicas.some(({ port }) => port.roots.some(({ chainHash }) => saved.includes(chainHash)));
  return isOfThisFleet && isNewestRootBackedUp(replicas) && !isNewestRootBackedUp(replicas, saved);
}

const note = (text: string): Finding => finding('NOTE', '', text);

export function* upkeepFindings(picture: Picture): Iterable<Finding> {
  const { replicas, leak, details } = picture;
  const administered = replicas.filter(answersOnAdminPort);
  yield* clockFindings(replicas);
  for (const replica of administered)
    for (const text of warningsOf(picture, replica)) yield finding('WARNING', replica.name, `${replica.name}: ${text}`);
  yield* (details?.cutLogs ?? []).map(logWentBackFinding);
  if (new Set(administered.map(({ port }) => port.status.version)).size > 1)
    yield finding(
      'WARNING',
      '',
      'the replicas run different releases of dstack-node. Replace the older ones with new machines: see docs/guides/adding-a-replica.md',
    );
  if (replicas.some(serves)) yield* rootBackupFindings(picture, administered);
  yield* sharedHostNotes(replicas.filter(serves));
  yield* backupFolderFindings(picture, administered);
  // The leaked root is replaced, and the last step after the leak is not taken yet.
  if (leak?.machines.length === 0 && picture.fleet.policy !== null)
    yield note(
      'Copy all data out of the old guests before the next step, which is to revoke the versions that had the leaked keys.',
    );
  yield* (details?.unpinnedProviders ?? []).map(note);
}

function logWentBackFinding(name: string): Finding {
  const text = `${name}: its audit log lacks records that were saved from it. Check that its addresses lead to no old copy of the replica. If you have put an old disk back yourself, rename audit/${name} to audit/${name}.damaged, which keeps it as evidence`;
  return finding('LOG_WENT_BACK', name, text);
}

/**
 * Reports if the newest root may have no backup, with the advice that fits this fleet. Two things are demanded. A
 * replica must have been shown a backup of that root (its receipt), which says that one was stored once. And the last
 * backup in the fleet's folder must have that root, which shows that one still exists.
 */
function* rootBackupFindings(picture: Picture, replicas: readonly Administered[]): Iterable<Finding> {
  const { fleet, leak, rootsInLastBackup } = picture;
  const hasReceipt = isNewestRootBackedUp(replicas);
  if (hasReceipt && isNewestRootBackedUp(replicas, rootsInLastBackup ?? [])) return;
  const lack = hasReceipt ? lackOfLastBackup(rootsInLastBackup) : 'no replica shows a stored backup of the newest root';
  const risk = `${lack}, so one round of host updates can destroy the last copy of that root by making the replicas' disks unreadable`;
  // The operator may keep the backups in another place than this folder, or a colleague may have made the last one.
  const mayBeElsewhere = (hasReceipt && rootsInLastBackup === null) || isLastBackupSuperseded(picture, replicas);
  const command = commandDuring(leak, BACKUP);
  if (fleet.config.backup === null)
    yield finding(
      'NO_BACKUP',
      '',
      `${risk}. Name the holders of a backup in ${fleet.path}: see "Name the holders" in docs/guides/backup.md`,
    );
  else if (replicas.length === 0)
    yield finding('NO_BACKUP', '', `${risk}. A backup needs a replica with an admin port`);
  else if (mayBeElsewhere) yield finding('NO_BACKUP', '', `${risk}, unless the holders have their copies`, command);
  else yield finding('BACKUP_DUE', '', risk, command);
}

function lackOfLastBackup(roots: Picture['rootsInLastBackup']): string {
  if (roots === null) return '`dstack fleet` has no backup of the newest root in this folder';
  return `this folder's last backup ${roots.length === 0 ? 'is for other holders, or is damaged' : 'lacks the newest root'}`;
}

/** Reports damaged backups, and how the policy has changed since the last one. */
function* backupFolderFindings(picture: Picture, replicas: readonly Administered[]): Iterable<Finding> {
  const { fleet, damagedBackups, leak, details } = picture;
  for (const file of damagedBackups)
    yield finding(
      'NOT_CHECKED',
      file,
      `${file} is damaged. It restores nothing, and its app epochs are not known. Put a holder's copy in its place, or move its folder out of backups/.`,
    );
  const command = commandDuring(leak, BACKUP);
  const due = (text: string): Finding =>
    fleet.config.backup === null
      ? finding(
          'BACKUP_DUE',
          '',
          `${text}. A new backup needs holders: see "Name the holders" in docs/guides/backup.md`,
        )
      : finding('BACKUP_DUE', '', `${text}. Unless the policy has gone back, run \`${command}\``, command);
  // `rootBackupFindings` has warned of that, and an older backup's policy says nothing about the newest one's.
  if (isLastBackupSuperseded(picture, replicas)) return;
  const changed = details?.sinceLastBackup;
  // A replica's receipt covers the roots, and not the epochs. So nothing shows whether a colleague has saved those.
  if (changed === 'epochs' && hasDatabase(fleet) && isNewestRootBackedUp(replicas))
    yield finding(
      'NO_BACKUP',
      '',
      "the current root epoch or an app epoch differs between the policy and this folder's last backup, so restoring that backup would bring other keys back. It is not known whether a colleague has made a newer one",
      command,
    );
  else if (changed === 'epochs')
    yield due(
      'the current root epoch or an app epoch differs between the policy and its copy in the last backup. If the epoch was raised after that backup, restoring the copy would make the keys of an earlier epoch current again. Otherwise the policy itself has gone back to an earlier epoch, or no longer lists that application',
    );
  if (changed === 'unsaved') yield due('the last backup lacks the policy');
  if (changed === 'rules') yield note('The policy has changed since the last backup, which has the earlier policy.');
}

function* sharedHostNotes(replicas: readonly Serving[]): Iterable<Finding> {
  for (const host of new Set(replicas.flatMap((one) => one.host ?? []))) {
    const onHost = replicas.filter((one) => one.host === host);
    if (onHost.length > 1)
      yield note(`${namesOf(onHost)} share a host, so one update of it can make all their disks unreadable.`);
  }
}

/** If all replicas agree on the time and this machine does not, this machine's clock is the likely fault. */
function* clockFindings(replicas: readonly Replica[]): Iterable<Finding> {
  const clocks = replicas.flatMap(({ name, clockAhead }) =>
    typeof clockAhead === 'number' ? [{ name, clockAhead }] : [],
  );
  const wrong = clocks.filter(({ clockAhead }) => Math.abs(clockAhead) > CLOCK_TOLERANCE_MS);
  const reference = clocks[0]?.clockAhead ?? 0;
  const allAgree =
    clocks.length > 1 && clocks.every(({ clockAhead }) => Math.abs(clockAhead - reference) <= CLOCK_TOLERANCE_MS);
  if (allAgree && wrong[0] !== undefined) {
    const text = `the clocks of all replicas are ${clockOffsetText(wrong[0].clockAhead)}. Check this workstation's clock`;
    yield finding('CLOCK', '', text);
    return;
  }
  for (const { name, clockAhead } of wrong) {
    const text = `${name}: its clock is ${clockOffsetText(clockAhead)}, and it dates tokens and certificates by it. Correct the clock that is wrong`;
    yield finding('CLOCK', name, text);
  }
}

function clockOffsetText(aheadMs: number): string {
  return `${Math.round(Math.abs(aheadMs) / 60_000)} minutes ${aheadMs > 0 ? 'ahead of' : 'behind'} this workstation's`;
}

/**
 * The warnings that a replica gives on its admin port: its checks, the settings that need a restart, and faults of its
 * own audit log or of a peer's.
 */
function* warningsOf(picture: Picture, replica: Administered): Iterable<string> {
  const { status, logs } = replica.port;
  for (const check of status.checks) {
    if (check.status !== 'warning' || COMPARING_CHECKS.has(check.name)) continue;
    yield check.name === 'audit log' ? `${textOfCheck(check)}. ${howToMakeRoom(picture, replica)}` : textOfCheck(check);
  }
  if (status.needRestart.length > 0) yield `it needs a restart for ${status.needRestart.join(', ')}`;
  yield* logs?.problems ?? [];
  for (const { log, url, replacedBy } of logs?.alarms ?? []) {
    const change = replacedBy ? 'replaced, as by a new disk' : 'cut or rewritten';
    const command = `dstack kms acknowledge --alarm ${shellWord(log)} --admin ${replica.admin} --root-ca ${CURRENT_CA}`;
    yield `the audit log of ${url || 'a peer'} was ${change}. Once you know why, ${howToGiveToken(replica.name)}, and run \`${command}\` in the fleet's folder`;
  }
}
