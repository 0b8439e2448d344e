// These conditions must hold before machines with other settings take over.
import {
  lockoutLines,
  lockouts,
  PROOF_ADVICE,
  proofNotices,
  standingIn,
  UNKNOWN_POLICY,
} from '../../kms/check/lockouts.ts';
import { servedApps } from '../../kms/check/past-releases.ts';
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { policyOptions } from '../../shared/fleet-file/policy-places.ts';
import { finding, Stopped } from '../finding.ts';
import { logFolders } from '../folder/logs.ts';
import { type Machine, readMachines } from '../folder/machines.ts';
import { trySaveLogOf } from '../logs/saved-logs.ts';
import { policyOf } from '../policy/store-contents.ts';
import { refused, type Run, warn } from '../run.ts';
import { observe } from '../state/picture.ts';
import { answersOnAdminPort, isInFleetFile } from '../state/replicas.ts';
import { hasOtherSettings, isOfEarlierRelease } from './machines.ts';

/**
 * Reads the audit logs before a machine is described beside one with other settings, and again before that one is retired.
 * @throws Stopped if the settings or the policy would refuse an application where it has been served
 */
export async function demandNoLockout(run: Run): Promise<void> {
  const { fleet, without, withoutApps = [] } = run;
  const machines = readMachines(fleet);
  const replaced = machines.filter((machine) => machine.isAdopted || hasOtherSettings(fleet, machine));
  const isNew = ({ name, isAdopted }: ReplicaEntry): boolean =>
    !isAdopted && !without.includes(name) && !machines.some((machine) => machine.name === name);
  const isDue = fleet.replicas.some(isNew) ? replaced.length > 0 : replaced.some((one) => !isInFleetFile(fleet, one));
  if (!isDue || fleet.replicas.every(({ isAdopted }) => isAdopted)) return;

  await saveLogs(run, replaced);
  const apps = await servedApps(logFolders(fleet));
  const entries = (await policyOf(fleet))?.apps ?? null;
  const standingOf = entries === null ? UNKNOWN_POLICY : standingIn.bind(null, entries);
  const notices = replaced.some((one) => one.isAdopted || isOfEarlierRelease(one)) ? proofNotices(apps) : [];
  if (notices.length > 0)
    warn(run, finding('PROOF_NEEDED', '', [...notices.map((one) => `${one}.`), `${PROOF_ADVICE}.`]));
  const findings = (await lockouts(apps, fleet.config, standingOf, withoutApps)).map((one) => {
    const command = one.command && `${one.command} ${policyOptions(fleet)}`;
    return finding('PLATFORM_REFUSED', one.appId, lockoutLines(one, command), command ?? undefined);
  });
  if (findings.length > 0)
    throw new Stopped('REFUSED', findings, 'no replica is replaced, since the new ones would refuse these machines:');
}

async function saveLogs(run: Run, machines: readonly Machine[]): Promise<void> {
  const { replicas, leaving } = await observe(run);
  for (const { name } of machines) {
    const replica = [...replicas, ...leaving].filter(answersOnAdminPort).find((one) => one.name === name);
    if (replica !== undefined && (await trySaveLogOf(run, replica))) continue;
    const text = `the newest audit records of ${name} were not read, so the new replicas may refuse an application that only ${name} has served.`;
    warn(run, finding('NOT_CHECKED', name, text));
  }
}

/**
 * The digest of an image does not show its release, but a machine of an earlier release shows that its image is old.
 * @throws CommandError REFUSED
 */
export function demandNewImage(fleet: FleetFile, { name, shape }: ReplicaEntry): void {
  const old = [...readMachines(fleet), ...readMachines(fleet, 'retired')]
    .filter(isOfEarlierRelease)
    .find(({ inputs }) => inputs['machine.image'] === JSON.stringify(shape.image));
  // A practice host runs today's program for every image.
  if (old !== undefined && !fleet.isSimulated)
    throw refused(
      `${name} would not start: it has the image of ${old.name}, which is from before dstack-node 0.8. Set machine.image in ${fleet.path} to an image of this release`,
    );
}
