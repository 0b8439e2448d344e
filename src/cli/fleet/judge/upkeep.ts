// Faults that stop no step, but cost something if nobody mends them.
import { hex } from '../../../lib/encoding/hex.js';
import { shellWord } from '../../shell-word.js';
import { type Finding, finding } from '../finding.js';
import type { Picture } from '../picture.js';
import {
  type Administered,
  isAdministered,
  isFrom04,
  newestHeld,
  type Replica,
  serves,
  type Serving,
} from '../replicas.js';
import { makeRoom } from './disks.js';
import { textOf } from './roots.js';

/** Milliseconds. A token lasts as long by default. */
const CLOCK_TOLERANCE_MS = 300_000;
/** The judge has compared these anew. */
const COMPARING_CHECKS = new Set(['replicas', 'backup', 'epochs']);
const BACKUP = 'dstack fleet backup';

export const UPGRADE_FIRST =
  'that needs replicas of release 0.4 with an admin port, so add [machine] and new replicas to the file';

const receiptOf = ({ port }: Administered): string => hex(port.status.backedUpHash);

/** True if one of these chain hashes is that of the newest registered root, or of a later one. By default, the replicas' receipts. */
export function isBackedUp(
  replicas: readonly Administered[],
  hashes: readonly string[] = replicas.map(receiptOf),
): boolean {
  const newest = Math.max(...replicas.map(newestHeld));
  return replicas.some(({ port }) => port.roots.slice(newest).some(({ chainHash }) => hashes.includes(chainHash)));
}

export function* upkeepFindings(picture: Picture): Iterable<Finding> {
  const { replicas, leak, details } = picture;
  const asked = replicas.filter(isAdministered);
  yield* clocks(replicas);
  for (const replica of asked)
    for (const text of warningsOf(replica, makeRoom(picture.fleet, replica)))
      yield finding('WARNING', replica.name, `${replica.name}: ${text}`);
  for (const name of details?.cutLogs ?? [])
    yield finding(
      'LOG_WENT_BACK',
      name,
      `${name}: its audit log lacks records that were saved from it. Check that its addresses lead to no old copy, and keep audit/${name} as evidence`,
    );
  if (new Set(asked.map(({ port }) => port.status.version)).size > 1)
    yield finding('WARNING', '', 'the replicas run different releases');

  const due = (text: string): Finding => finding('BACKUP_DUE', '', text, BACKUP);
  const note = (text: string): Finding => finding('NOTE', '', text);
  if (replicas.some(serves)) yield* unsaved(picture, asked);
  yield* [...sharedHosts(replicas.filter(serves))].map(note);
  for (const file of picture.damagedBackups)
    yield finding('NOT_CHECKED', file, `${file} is damaged. It restores nothing, and its app epochs are not known.`);
  const changed = details?.sinceLastBackup;
  if (changed === 'epochs')
    yield due('the last backup has other epochs than the policy, so one of them would bring retired keys back');
  if (changed === 'unsaved') yield due('the last backup lacks the policy');
  if (changed === 'rules') yield note('The policy has changed since the last backup, which has the earlier one.');
  if (leak?.machines.length === 0) yield note('Copy all data out of the old guests before the next step.');
  yield* (details?.unpinnedProviders ?? []).map(note);
}

/** A replica's receipt says that a backup was stored once. Only this folder's copy shows that one still exists. */
function* unsaved({ fleet, rootsInLastBackup }: Picture, asked: readonly Administered[]): Iterable<Finding> {
  const hasReceipt = isBackedUp(asked);
  if (hasReceipt && isBackedUp(asked, rootsInLastBackup ?? [])) return;
  const lack = hasReceipt
    ? "this folder's last backup is missing, is damaged, is for other holders or lacks the newest root"
    : 'no replica shows a stored backup of the newest root';
  const text = `${lack}, so one round of host updates can take that root's last copy`;
  if (fleet.config.backup === null) yield finding('NO_BACKUP', '', `${text}: ${fleet.path} names no holders`);
  else if (asked.length === 0) yield finding('NO_BACKUP', '', `${text}: no admin port can be asked`);
  // The operator may keep the backups elsewhere.
  else if (hasReceipt && rootsInLastBackup === null)
    yield finding('NO_BACKUP', '', `${text}, unless the holders have theirs`, BACKUP);
  else if (asked.some(isFrom04)) yield finding('BACKUP_DUE', '', text, BACKUP);
  else yield finding('BACKUP_NEEDS_UPGRADE', '', `${text}: ${UPGRADE_FIRST}`);
}

function* sharedHosts(replicas: readonly Serving[]): Iterable<string> {
  for (const host of new Set(replicas.flatMap((one) => one.host ?? []))) {
    const names = replicas.flatMap((one) => (one.host === host ? one.name : []));
    if (names.length > 1) yield `${names.join(', ')} share a host, so one update can take them all.`;
  }
}

function* clocks(replicas: readonly Replica[]): Iterable<Finding> {
  const shown = replicas.flatMap(({ name, clockAhead: ms }) => (typeof ms === 'number' ? { name, ms } : []));
  const agree = shown.length > 1 && shown.every(({ ms }) => Math.abs(ms - (shown[0]?.ms ?? 0)) <= CLOCK_TOLERANCE_MS);
  for (const { name, ms } of shown.filter((one) => Math.abs(one.ms) > CLOCK_TOLERANCE_MS)) {
    const offset = `${Math.round(Math.abs(ms) / 60_000)} minutes ${ms > 0 ? 'ahead of' : 'behind'} this machine's`;
    if (agree) return yield finding('CLOCK', '', `the clocks of all replicas are ${offset}: check this machine's`);
    yield finding('CLOCK', name, `${name}: its clock is ${offset}, and it dates tokens and certificates by it`);
  }
}

function warningsOf({ admin, port: { status, logs } }: Administered, room: string): readonly string[] {
  const warnings = status.checks.filter((check) => check.status === 'warning' && !COMPARING_CHECKS.has(check.name));
  return [
    ...warnings.map((check) => (check.name === 'audit log' ? `${textOf(check)}. ${room}` : textOf(check))),
    ...(status.needRestart.length > 0 ? [`it needs a restart for ${status.needRestart.join(', ')}`] : []),
    ...(logs?.problems ?? []),
    ...(logs?.alarms ?? []).map(
      ({ log, url, replacedBy }) =>
        `the audit log of ${url || 'a peer'} was ${replacedBy ? 'replaced, as by a new disk' : 'cut or rewritten'}. Once you know why, run \`dstack kms acknowledge --alarm ${shellWord(log)} --admin ${admin} --root-ca kms-ca.pem\``,
    ),
  ];
}
