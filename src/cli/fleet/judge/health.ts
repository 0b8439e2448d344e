// Is a replica fit to release keys, by its own checks, by its comparison with its peers, and by its settings?
import { sharedSettings } from '../../../kms/replicas/shared-settings.ts';
import { APPLY, type Finding, finding } from '../finding.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import type { Machine } from '../folder/machines.ts';
import { isOfEarlierRelease, measurementsOf } from '../machines/machines.ts';
import { commandDuring } from '../leak/open-leak.ts';
import type { Picture, Store } from '../state/picture.ts';
import {
  type Administered,
  answersOnAdminPort,
  hasRoomForAuditLog,
  type ReportedFinding,
  serves,
  type Serving,
} from '../state/replicas.ts';
import { howToMakeRoom } from './disks.ts';

/**
 * Reports a replica's failed checks, its own findings about epochs and peers, and the settings in which it differs from
 * fleet.toml. Without an admin port, only its readiness is known.
 */
export function* healthFindings(picture: Picture, replica: Serving): Iterable<Finding> {
  const { fleet } = picture;
  const { name } = replica;
  if (!answersOnAdminPort(replica)) {
    if (!replica.isReady) yield notReady(name);
    return;
  }
  yield* readinessFindings(picture, replica);
  for (const reported of replica.port.findings) yield* relayedFindings(picture, replica, reported);
  // The defaults of an earlier release always differ, and OUTDATED says so.
  const settings = isOfEarlierRelease(replica) ? [] : settingsDifferingFromFile(fleet, replica);
  if (settings.length > 0)
    yield finding(
      'OTHER_SETTINGS',
      name,
      `${name}: it differs from ${fleet.path} in ${settings.join(', ')}. Correct the file, or replace the replica as "Upgrade or change a setting" in docs/guides/adding-a-replica.md shows`,
    );
}

const notReady = (name: string): Finding =>
  finding(
    'NOT_READY',
    name,
    `${name}: it is not ready. See its log, and "The KMS is not ready" in docs/guides/troubleshooting.md`,
  );

/**
 * Gives one finding for each failed check of a replica, and at least one if the replica is not ready. If it is not
 * ready and its audit log reports a fault, the disk may be full. The advice for that joins the failed check of the
 * audit log, or else is a finding of its own.
 */
function* readinessFindings(picture: Picture, replica: Administered): Iterable<Finding> {
  const { name, isReady, port } = replica;
  const failed = port.status.checks.filter(({ status }) => status === 'failed');
  const mayLackRoom = !isReady && !hasRoomForAuditLog(replica);
  const roomAdvice = `audit log may lack room. ${howToMakeRoom(picture, replica)}`;
  for (const check of failed) {
    const aboutRoom = mayLackRoom && check.name === 'audit log' ? `. Its ${roomAdvice}` : '';
    const aboutRevocation = check === failed[0] ? revocationAdvice(picture, replica) : '';
    yield finding('NOT_READY', name, `${name}: ${textOfCheck(check)}${aboutRoom}${aboutRevocation}`);
  }
  if (mayLackRoom && !failed.some((check) => check.name === 'audit log'))
    yield finding('NOT_READY', name, `${name}: its ${roomAdvice}`);
  if (!isReady && !mayLackRoom && failed.length === 0) yield notReady(name);
}

/** Further sentences for a replica that its policy refuses, and that the workstation's policy lacks; otherwise "". */
function revocationAdvice({ fleet, store, leak }: Picture, replica: Administered): string {
  const lacksReplica = ({ parts: { kms } }: Store): boolean =>
    kms !== null && !measurementsOf(replica).some((one) => kms.mrAggregated.includes(one));
  if (store === null || !lacksReplica(store) || !isRefusedByPolicy(replica)) return '';
  const command = commandDuring(leak, APPLY);
  return `. ${store.path} does not list this KMS. If it was revoked, remove its entry from ${fleet.path}, and run \`${command}\`. If the policy is an old copy, put the newest one back`;
}

/** A replica whose policy answers, but does not allow it, reports the states of its roots as 'unknown'. */
export const isRefusedByPolicy = ({ policyDigest, port }: Administered): boolean =>
  policyDigest !== null && port.roots[0]?.state === 'unknown';

/**
 * Turns what a replica reports about its epochs or a peer into a finding of the fleet. It drops notes, which
 * judge/applications.ts passes on, and problems with a peer that --without names.
 */
function relayedFindings(picture: Picture, replica: Administered, reported: ReportedFinding): Finding[] {
  const { name } = replica;
  const { code, peer, text } = reported;
  if (code === 'NOT_CHECKED') return notCheckedFindings(picture, replica, reported);
  const isPeerLeftOut = picture.machines.some((one) => one.url === peer && picture.without.includes(one.name));
  if (code === 'NOTE' || isPeerLeftOut) return [];
  if (code === 'ROLLBACK') {
    const advice = `${name}: ${text}. If you have backups, a folder in backups/ may have a newer policy. That copy lacks every revocation that was made after the backup, so repeat those in it before you put it in force`;
    return [finding('POLICY_WENT_BACK', name, advice)];
  }
  return [finding('EPOCHS', name, `${name}: ${text}`)];
}

/**
 * Decides what to report when a replica says that it could not check something, which is mostly a peer that it cannot
 * reach. If this workstation finds that peer ready, the fault lies in the connection between the two.
 */
function notCheckedFindings(
  { machines, replicas, retired, without }: Picture,
  replica: Administered,
  { peer, text }: ReportedFinding,
): Finding[] {
  const { name } = replica;
  const isThatPeer = ({ url }: Machine): boolean => url === peer;
  // A machine's list of peers is measured and cannot change. It is therefore no fault that it still names a retired
  // peer.
  if (retired.some(isThatPeer) && !machines.some(isThatPeer)) return [];
  if (machines.some((one) => isThatPeer(one) && without.includes(one.name))) return [];
  const peers = replicas.filter((one) => one !== replica && isThatPeer(one));
  if (peers.some((one) => serves(one) && one.isReady)) {
    const advice = `${name}: it gets no epochs from ${peer}, although that replica serves, so it would miss a rollback. Check that ${name} can reach that address`;
    return [finding('PEER_SILENT', name, advice)];
  }
  // A peer that does not serve has a finding of its own.
  if (peers.some((one) => !serves(one))) return [];
  return [finding('NOT_CHECKED', name, `${name}: ${text}`)];
}

/** Names the settings that all replicas must share, and in which this replica differs from fleet.toml. */
export function settingsDifferingFromFile(fleet: FleetFile, { port }: Administered): readonly string[] {
  const wanted = sharedSettings(fleet.config);
  const differing = port.status.sharedSettings.filter(
    ({ name, value }) => wanted.has(name) && wanted.get(name) !== value.replaceAll('\r\n', '\n'),
  );
  return differing.map(({ name }) => name);
}

/** Joins the reason and the detail of a replica's check, unless the detail already has the reason. */
export function textOfCheck({ reason, detail }: { readonly reason: string; readonly detail: string }): string {
  const hasReason = reason.split('; ').every((part) => detail.includes(part));
  return hasReason ? detail : [reason, detail].filter(Boolean).join(': ');
}
