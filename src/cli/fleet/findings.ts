// Compares the replicas with each other, with fleet.toml and with the policy files.
import { policyDigest } from '../../kms/policy/file/policy-digest.js';
import { sharedSettings } from '../../kms/replicas/shared-settings.js';
import { loadPolicy } from '../policy/edit.js';
import type { FleetFile } from './fleet-file.js';
import { newestHeld } from './handover.js';
import { type Administered, hasRoom, isAdministered, lookAt, type Replica, serves } from './replicas.js';
import { lasting, refused, type Run } from './run.js';
import { measurementsOf, readMachines } from './machines.js';
import { leakedVersions } from './leak-file.js';
import { forgetPendingEdits } from './policy-in-force.js';
import { allowedVersions, listedMeasurements } from './policy-steps.js';

/** Names the shared settings in which a replica differs from the file. A KMS of 0.3 shows none. */
export function otherSettings(fleet: FleetFile, { port, isAdopted }: Administered): readonly string[] {
  const wanted = new Map(sharedSettings(fleet.config));
  // The file cannot name another profile than that of described machines.
  if (isAdopted) wanted.delete('core.profile');
  return port.status.shared_settings.flatMap(({ name, value }) => ((wanted.get(name) ?? value) === value ? [] : name));
}

export const UPGRADE_FIRST =
  'that needs replicas of release 0.4 with an admin port, so add [machine] and new replicas to the file';

export const canBackUp = (replica: Replica): boolean =>
  isAdministered(replica) && replica.port.status.shared_settings.length > 0;

/** True if a stored backup has the newest registered root. */
export function isBackedUp(replicas: readonly Replica[]): boolean {
  const all = replicas.filter(isAdministered);
  const newest = Math.max(...all.map(newestHeld));
  return all.some(({ port }) =>
    port.roots.epochs.slice(newest).some((root) => root.chain_hash === port.status.backed_up_hash),
  );
}

/** The faults under which no root or app epoch may change, a sentence each. */
export function faultsOf({ fleet, without }: Run, replicas: readonly Replica[]): readonly string[] {
  if (replicas.length === 0) return ['no replica was checked'];
  const serving = replicas.filter(serves);
  const [current, newest] = [
    Math.max(...serving.map(({ rootEpoch }) => rootEpoch)),
    Math.max(...serving.map(newestHeld)),
  ];
  const leftOut = readMachines(fleet).filter(({ name }) => without.includes(name));
  const isOfLeftOut = (text: string): boolean => leftOut.some(({ url }) => text.startsWith(`${url} `));
  const faultsOfOne = (replica: Replica): readonly string[] => {
    if (!serves(replica)) return [replica.why];
    const behind =
      replica.rootEpoch < current ? [`it serves root epoch ${replica.rootEpoch}, and others ${current}`] : [];
    if (!isAdministered(replica)) return replica.isReady ? behind : ['it is not ready'];
    const { status, roots } = replica.port;
    const settings = otherSettings(fleet, replica);
    return [
      ...behind,
      ...(newestHeld(replica) < newest ? [`it lacks root epoch ${newest}: run \`dstack fleet apply\``] : []),
      ...status.checks.flatMap((check) => (check.status === 'failed' ? check.detail || check.reason : [])),
      ...(replica.isReady || hasRoom(replica)
        ? []
        : ['replace it, or make room for its log with `dstack kms acknowledge --archived`']),
      ...roots.problems.filter((text) => !roots.application_problems.includes(text) && !isOfLeftOut(text)),
      ...(settings.length > 0 ? [`it differs from ${fleet.path} in ${settings.join(', ')}`] : []),
    ];
  };
  const named = replicas.flatMap((one) => faultsOfOne(one).map((text) => `${one.name}: ${text}`));
  return [...new Set([...policyFaults(fleet, replicas), ...named])];
}

function listedAgain(fleet: FleetFile, replicas: readonly Replica[]): readonly string[] {
  const listed = new Set(listedMeasurements(fleet));
  for (const measurement of [...readMachines(fleet), ...replicas].flatMap(measurementsOf)) listed.delete(measurement);
  return readMachines(fleet, 'retired')
    .flatMap((one) => measurementsOf(one).map((measurement) => ({ name: one.name, measurement })))
    .filter(({ measurement }) => listed.has(measurement))
    .map(
      ({ name, measurement }) =>
        `the policy allows the retired KMS ${name}. Put the newest policy back, or remove ${measurement} with \`dstack policy revoke-kms\``,
    );
}

export function policyFaults(fleet: FleetFile, replicas: readonly Replica[]): readonly string[] {
  const leaked = leakedVersions(fleet);
  const files = fleet.policyFiles.map((name) => ({ name, ...loadPolicy(name).review() }));
  const [first, ...others] = [
    ...files.map(({ name, parts }) => ({ name, digest: policyDigest(parts) })),
    ...replicas.filter(isAdministered).map(({ name, port }) => ({ name, digest: port.status.policy_digest })),
  ].filter(({ digest }) => digest !== '');
  return [
    ...listedAgain(fleet, replicas),
    ...allowedVersions(fleet)
      .filter(({ hash }) => leaked.includes(hash))
      .map(
        ({ appId, hash }) =>
          `the policy allows a version of ${appId} from before a leak. Put the newest policy back, or remove ${hash} with \`dstack policy revoke\``,
      ),
    ...files.flatMap(({ name, problems }) => problems.map((text) => `${name}: ${text}`)),
    ...others.flatMap(({ name, digest }) =>
      digest === first?.digest
        ? []
        : `${name}: its policy differs from that of ${first?.name}. Compare the files before you copy one, or a revocation may be lost`,
    ),
  ];
}

/** @throws CommandError REFUSED with the faults that last */
export async function assertSound(run: Run): Promise<readonly Replica[]> {
  let replicas: readonly Replica[] = [];
  const faults = await lasting(async () => faultsOf(run, (replicas = await lookAt(run, 'listed'))));
  if (faults.length > 0) throw refused('the fleet is not in order. Mend this, and repeat the command:', ...faults);
  await forgetPendingEdits(run.fleet);
  return replicas;
}
