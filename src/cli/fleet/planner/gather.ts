// Gathers the situation from which the planner decides.
import { CommandError } from '../../../lib/errors/command-error.ts';
import { allowancesDue, creationsDue, hasHadVersion } from '../apps/requests.ts';
import { hasHoldersOfFleetFile } from '../backup/backup.ts';
import { finding } from '../finding.ts';
import { lastBackup } from '../folder/backups.ts';
import { readChanges } from '../folder/changes.ts';
import { hasMark, listedDevice, type Machine } from '../folder/machines.ts';
import { judge } from '../judge/judge.ts';
import { fileDifferences } from '../judge/policy.ts';
import { holdsRootEpoch, requiredRootEpoch } from '../judge/roots.ts';
import { isReplacingRoot } from '../leak/open-leak.ts';
import { allowance } from '../machines/allowance.ts';
import { hasNeverServed } from '../machines/discard.ts';
import { deviceOf, differsFromFile, measurementsOf } from '../machines/machines.ts';
import type { Machines } from '../machines/platform.ts';
import { isOpen } from '../policy/chain-fates.ts';
import type { Edit } from '../policy/change.ts';
import type { PolicyView } from '../policy/policy.ts';
import type { Run } from '../run.ts';
import type { Picture } from '../state/picture.ts';
import { answersOnAdminPort, isInFleetFile, type Replica, serves } from '../state/replicas.ts';
import type { Described, Situation } from './situation.ts';

export async function situationOf(
  run: Run,
  platform: Machines,
  picture: Picture,
  allowed: PolicyView | null,
  prepared: Situation['prepared'] = null,
): Promise<Situation> {
  const { fleet, without } = run;
  const { replicas, leaving, machines, retired, roots, leak } = picture;
  const { presence, unanswered } = await presenceOf(platform, [...retired, ...machines]);
  const differing = replicas.filter((one) => differsFromFile(picture.outdated, one));
  const discarded = differing.filter((one) =>
    hasNeverServed(one, presence.get(one.name) ?? 'unknown', roots.length > 0),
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
    differing: differing.map(({ name }) => name),
    discarded,
    machines,
    described: replicas
      .filter((one) => !one.isAdopted && !discarded.includes(one))
      .map((replica) => describedOf(run, replica)),
    replicas,
    sources,
    unlisted: machines.filter((one) => !isInFleetFile(fleet, one)),
    retired,
    presence,
    unanswered: unanswered.filter(({ subject }) => !without.includes(subject)),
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
    leakMarks: leakMarksDue(picture),
    creations: creationsDue(fleet),
    allowances: allowancesDue(run, current),
    hasHadVersion: hasHadVersion(fleet),
  };
}

/** An outage of one machine's zone must not stop the steps that do without that machine. */
async function presenceOf(platform: Machines, machines: readonly Machine[]) {
  const found = await Promise.all(
    machines.map(async (machine) => {
      const { name } = machine;
      try {
        return { name, presence: await platform.presence(machine), findings: [] };
      } catch (error) {
        if (!(error instanceof CommandError) || error.code !== 'UNAVAILABLE') throw error;
        const text = [
          `It is not known whether the machine ${name} exists. To go on without it, add --without ${name}.`,
          error.message,
        ];
        return { name, presence: 'unknown' as const, findings: [finding('NOT_CHECKED', name, text)] };
      }
    }),
  );
  return {
    presence: new Map(found.map(({ name, presence }) => [name, presence])),
    unanswered: found.flatMap(({ findings }) => findings),
  };
}

function leakMarksDue({ leak, store }: Picture): Edit[] {
  const general = store?.parts.general;
  if (leak === null || !isReplacingRoot(leak) || !general || general.currentRootEpoch >= leak.rootEpoch) return [];
  const epoch = leak.rootEpoch - 1;
  return (general.leakedRootEpoch ?? -1) < epoch ? [{ kind: 'mark-root-leak', epoch }] : [];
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
