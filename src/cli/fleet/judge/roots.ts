// Does each replica hold and serve the roots that it should, and is it fit to release keys?
import { sharedSettings } from '../../../kms/replicas/shared-settings.js';
import { APPLY, type Finding, finding } from '../finding.js';
import type { FleetFile } from '../fleet-file.js';
import type { Picture } from '../picture.js';
import { type Administered, hasRoom, isAdministered, newestHeld, serves, type Serving } from '../replicas.js';
import { makeRoom } from './disks.js';

/** Names the shared settings in which a replica differs from the file. A KMS of 0.3 shows none. */
export function otherSettings(fleet: FleetFile, { port, isAdopted }: Administered): readonly string[] {
  const wanted = new Map(sharedSettings(fleet.config));
  // The file cannot name another profile than that of described machines.
  if (isAdopted) wanted.delete('core.profile');
  return port.status.sharedSettings.flatMap(({ name, value }) => ((wanted.get(name) ?? value) === value ? [] : name));
}

/** The newest root that every replica must hold. */
export function newestRoot(picture: Picture): number {
  const { replicas, leaving, leak, files, newestServed } = picture;
  const serving = [...replicas, ...(leak === null ? leaving : [])].filter(serves);
  const registered = files.map(({ parts }) => (parts.general?.rootEpochs.length ?? 0) - 1);
  // After a rollback, the policy may have withdrawn a root that was served. The replicas of that time still hold it.
  const isKept = serving.some((one) => holds(picture, one, newestServed));
  return Math.max(0, ...serving.map(newestHeld), ...registered, isKept ? 0 : newestServed);
}

/** A replica that its policy does not answer cannot say which roots are registered, so the keys are compared too. */
export function holds({ roots }: Picture, replica: Serving, epoch: number): boolean {
  const key = replica.port?.roots[epoch]?.k256_pubkey;
  return newestHeld(replica) >= epoch || (key !== undefined && key === roots[epoch]?.k256_pubkey);
}

export function* rootFindings(picture: Picture): Iterable<Finding> {
  const { replicas, leaving, files, leak, firstSafeEpoch, newestServed } = picture;
  if (leak !== null) {
    const last = files.length > 0 ? ' --revoke' : ' --activate';
    const command = `dstack fleet rotate --leaked${leak.machines.length === 0 ? last : ''}`;
    yield finding('LEAK_OPEN', '', 'the steps after a leak are not finished', command);
  }
  for (const { appId, appEpoch } of picture.appLeaks) {
    const command = `dstack fleet rotate --leaked --app ${appId} --to ${appEpoch}`;
    yield finding('LEAK_OPEN', appId, `the steps after the leak of ${appId} are not finished`, command);
  }
  const serving = replicas.filter(serves);
  const named = files.map(({ parts }) => parts.general?.currentRootEpoch ?? 0);
  const [current, newest] = [Math.max(...named, ...serving.map(({ rootEpoch }) => rootEpoch)), newestRoot(picture)];
  const hasSource = [...serving, ...leaving.filter(serves)].some((one) => holds(picture, one, newest));
  for (const replica of serving) {
    const { name, url, rootEpoch, port } = replica;
    const lacksRoot = !holds(picture, replica, newest) && (port !== null || rootEpoch < newestServed);
    // A replica that has only missed a rotation learns of it from its policy, and is not ready.
    const isUnaware = lacksRoot && replica.isReady && rootEpoch < newestServed && (rootEpoch < current || !hasSource);
    const say = (code: Finding['code'], text: string, command?: string): Finding =>
      finding(code, name, `${name}: ${text}`, command);
    if (rootEpoch < firstSafeEpoch && !leak?.machines.length)
      yield say('LEAKED_ROOT', `it serves root epoch ${rootEpoch}, which has leaked. The thief may answer at ${url}`);
    else if (isUnaware)
      yield say(
        'OLD_COPY',
        `neither it nor its policy knows of root epoch ${newestServed}, which has been served. Check that ${url} leads to no old copy, and that this replica has the newest policy`,
      );
    else if (lacksRoot && hasSource && port !== null)
      yield say('ROOT_MISSING', `it lacks root epoch ${newest}: run \`${APPLY}\``, APPLY);
    else if (lacksRoot && !hasSource)
      yield say(
        'ROOT_NOWHERE',
        `it lacks root epoch ${newest}, as all that answer do. Start one that has it, or restore a backup. If it was never active, withdraw it`,
      );
    else if (rootEpoch < current) yield say('OLD_ROOT', `it serves root epoch ${rootEpoch} in place of ${current}`);
    if (isAdministered(replica)) yield* healthOf(picture, replica);
    else if (!replica.isReady) yield say('NOT_READY', 'it is not ready');
  }
}

function* healthOf({ fleet, machines, replicas, retired, without }: Picture, replica: Administered): Iterable<Finding> {
  const { name, port } = replica;
  const say = (code: Finding['code'], text: string): Finding => finding(code, name, `${name}: ${text}`);
  for (const check of port.status.checks.filter(({ status }) => status === 'failed'))
    yield say('NOT_READY', textOf(check));
  if (!replica.isReady && !hasRoom(replica))
    yield say('NOT_READY', `its audit log may lack room. ${makeRoom(fleet, replica)}`);
  else if (!replica.isReady && port.status.checks.every(({ status }) => status !== 'failed'))
    yield say('NOT_READY', 'it is not ready');
  const leftOut = machines.flatMap((one) => (without.includes(one.name) ? one.url : []));
  // A measured list of peers outlives the retired ones.
  const isGone = (url: string): boolean =>
    retired.some((one) => one.url === url) && !machines.some((one) => one.url === url);
  for (const { code, peer, text } of port.findings)
    if (code === 'NOT_CHECKED' && isGone(peer)) continue;
    else if (
      code === 'NOT_CHECKED' &&
      replicas.some((one) => one !== replica && one.url === peer && serves(one) && one.isReady)
    )
      yield say(
        'PEER_SILENT',
        `it gets no epochs from ${peer}, although that one serves, and so would miss a rollback. Check that it can reach that address, and see its log`,
      );
    else if (code === 'NOT_CHECKED') yield say(code, text);
    else if (code !== 'NOTE' && !leftOut.includes(peer))
      yield code === 'ROLLBACK'
        ? say('POLICY_WENT_BACK', `${text}. A folder in backups/ may have the newer policy`)
        : say('EPOCHS', text);
  const settings = otherSettings(fleet, replica);
  if (settings.length > 0) yield say('OTHER_SETTINGS', `it differs from ${fleet.path} in ${settings.join(', ')}`);
}

export const textOf = ({ reason, detail }: Record<'reason' | 'detail', string>): string =>
  reason.split('; ').every((part) => detail.includes(part)) ? detail : [reason, detail].filter(Boolean).join(': ');
