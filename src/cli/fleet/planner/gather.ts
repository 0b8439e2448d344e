// Gathers the situation from which the planner decides.
import { allowancesDue, creationsDue, hasHadVersion } from '../apps/requests.js';
import { hasHoldersOfFleetFile } from '../backup/backup.js';
import { lastBackup } from '../folder/backups.js';
import { readChanges } from '../folder/changes.js';
import { hasMark, listedDevice } from '../folder/machines.js';
import { judge } from '../judge/judge.js';
import { fileDifferences } from '../judge/policy.js';
import { holdsRootEpoch, requiredRootEpoch } from '../judge/roots.js';
import { isReplacingRoot } from '../leak/open-leak.js';
import { allowance } from '../machines/allowance.js';
import { deviceOf, measurementsOf } from '../machines/machines.js';
import type { Machines } from '../machines/platform.js';
import { isOpen } from '../policy/chain-fates.js';
import type { PolicyView } from '../policy/policy.js';
import type { Run } from '../run.js';
import type { Picture } from '../state/picture.js';
import { answersOnAdminPort, isInFleetFile, type Replica, serves } from '../state/replicas.js';
import type { Described, Situation } from './situation.js';

export async function situationOf(
  run: Run,
  platform: Machines,
  picture: Picture,
  allowed: PolicyView | null,
  prepared: Situation['prepared'] = null,
): Promise<Situation> {
  const { fleet, without } = run;
  const { replicas, leaving, machines, retired, roots, leak } = picture;
  const presence = await Promise.all(
    [...retired, ...machines].map(async (one) => [one.name, await platform.presence(one)] as const),
  );
  const administered = replicas.filter(answersOnAdminPort);
  const newest = requiredRootEpoch(picture);
  const current = allowed?.roots?.current ?? Math.max(0, picture.newestServed);
  const sources = isReplacingRoot(leak) ? replicas : [...replicas, ...leaving];
  return {
    entries: fleet.replicas.filter(({ name }) => !without.includes(name)),
    hasAdoptedEntry: fleet.replicas.some(({ isAdopted }) => isAdopted),
    without,
    changedKeys: [...new Set([...picture.outdated.values()].flat())],
    machines,
    described: replicas.filter(({ isAdopted }) => !isAdopted).map((replica) => describedOf(run, replica)),
    replicas,
    sources,
    unlisted: machines.filter((one) => !isInFleetFile(fleet, one)),
    retired,
    presence: new Map(presence),
    findings: judge(picture),
    differences: fileDifferences(picture),
    roots,
    firstSafeEpoch: picture.firstSafeEpoch,
    newestServed: picture.newestServed,
    prepared,
    readyWithAllRoots: replicas.filter(serves).filter((one) => one.isReady && holdsRootEpoch(picture, one, newest)),
    hasTwoCopies: copiesOf(picture, sources, current) >= 2,
    canBackUp: fleet.config.backup !== null && administered.some((one) => hasHoldersOfFleetFile(fleet, one)),
    isBackupUnknown:
      lastBackup(fleet) !== null && administered.some(({ port }) => port.status.backedUpHash.length === 0),
    allowed,
    hasOpenChange: readChanges(fleet).some(isOpen),
    creations: creationsDue(fleet),
    allowances: allowancesDue(run, current),
    hasHadVersion: hasHadVersion(fleet),
  };
}

function describedOf({ fleet }: Run, replica: Replica): Described {
  const [measurements, wasAllowed, device] = [
    measurementsOf(replica),
    hasMark(replica, 'listed'),
    deviceOf(fleet, replica),
  ];
  const hasMoved = device !== null && device !== listedDevice(replica);
  const ofDevice = hasMoved ? ([{ kind: 'allow-device', name: replica.name, device }] as const) : [];
  const ofMachine = measurements.length > 0 ? allowance(fleet, [replica]).edits : [];
  return { replica, measurements, wasAllowed, edits: wasAllowed ? ofDevice : ofMachine };
}

/** Counts the replicas that hold the root of this epoch, and the last backup if it has that root. */
function copiesOf(picture: Picture, replicas: readonly Replica[], epoch: number): number {
  const holding = replicas.filter(serves).filter((one) => holdsRootEpoch(picture, one, epoch));
  const isBackedUp = holding.some(({ port }) =>
    picture.rootsInLastBackup?.includes(String(port?.roots[epoch]?.chainHash)),
  );
  return new Set(holding.map(({ id }) => id)).size + Number(isBackedUp);
}
