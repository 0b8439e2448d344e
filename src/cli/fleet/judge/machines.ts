// Is each entry of fleet.toml one machine of its own, which answers, and is as the file describes it? An adopted
// machine was made by hand. Every other machine is described: the commands wrote its files, which never change
// afterwards.
import { APPLY, DEPLOY_AGAIN, type Finding, finding } from '../finding.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { type Machine, recordFile } from '../folder/machines.ts';
import { adoptAgainAdvice, changedUrlAdvice, differsFromFile } from '../machines/machines.ts';
import { commandDuring, isReplacingRoot } from '../leak/open-leak.ts';
import type { Picture } from '../state/picture.ts';
import { answersOnAdminPort, isInFleetFile, lacksKeys, onboardUrl, serves, type Serving } from '../state/replicas.ts';

const ADD_SUCCESSORS = 'Add two new replicas to the fleet file, or undo that change';
const REMOVE_OUTDATED =
  'When the new replicas serve, and all applications have their addresses, remove this one from the fleet file';
const START_MACHINE =
  'Start its machine. Deploy it only if it does not exist yet. If it runs already, check the name server and the network';
const JOIN_BY_HAND =
  'The fleet commands join no adopted replica. Join it by hand, as "A KMS that waits in Onboard" in docs/reference/kms-by-hand.md shows';

/** The command that brings the machines in line with fleet.toml. */
const commandForMachines = ({ leak }: Picture): string => commandDuring(leak, APPLY);

/**
 * Reports the machines that are new, do not serve, are mixed up or could not be checked. It also reports what a command
 * has yet to do: retire a machine, replace an outdated one, or close a handover window.
 */
export function* machineFindings(picture: Picture): Iterable<Finding> {
  const { fleet, replicas, machines } = picture;
  const command = commandForMachines(picture);
  yield* newReplicaFindings(picture);
  yield* notServingFindings(picture);
  yield* waitingForKeysFindings(picture);
  yield* identityFindings(picture);
  for (const replica of replicas.filter(serves))
    if (replica.port === null) yield finding('NO_ADMIN_PORT', replica.name, noAdminPortText(replica));
  for (const { name, url } of machines.filter((one) => !isInFleetFile(fleet, one)))
    yield finding(
      'NOT_RETIRED',
      name,
      `${name}: ${url} is no longer in the fleet file under that name, and is not retired yet. To retire it, run \`${command}\``,
      command,
    );
  for (const outdated of outdatedFindings(fleet, picture.outdated, command)) yield withNextStep(picture, outdated);
  for (const { name, port } of replicas.filter(answersOnAdminPort))
    if (port.status.handoverSecondsLeft > 0)
      yield finding(
        'WINDOW_OPEN',
        name,
        `${name}: its handover window is open${command === APPLY ? `. Run \`${APPLY}\` to close it` : ''}`,
        command,
      );
}

/** Says what to do about an outdated machine. An adopted one whose addresses alone have changed need not be replaced. */
function withNextStep({ machines, outdated }: Picture, found: Finding): Finding {
  const { subject: name, code, text, command } = found;
  const changedKeys = outdated.get(name) ?? [];
  const adopted = machines.find((one) => one.name === name && one.isAdopted);
  if (adopted !== undefined && changedKeys.every((key) => key === 'admin'))
    return { ...found, text: `${name}: the fleet file now has another admin address for it. Run \`${command}\`` };
  // No machine is adopted while a leaked root is being replaced.
  const aboutUrl = adopted !== undefined && command === APPLY ? changedUrlAdvice(adopted, changedKeys) : null;
  if (aboutUrl !== null) return { ...found, text: aboutUrl };
  return { ...found, text: `${text}. ${code === 'REPLACED' ? REMOVE_OUTDATED : ADD_SUCCESSORS}` };
}

/**
 * Reports each entry of fleet.toml that has no folder in machines/ yet, and a fleet in which no replica is left to
 * check.
 */
function* newReplicaFindings(picture: Picture): Iterable<Finding> {
  const { fleet, without, machines, retired } = picture;
  const command = commandForMachines(picture);
  const wanted = fleet.replicas.filter(({ name }) => !without.includes(name));
  const added = wanted.filter(({ name }) => !machines.some((machine) => machine.name === name));
  for (const { name } of added) {
    const text = retired.some((machine) => machine.name === name)
      ? `a machine of that name was retired, so ${fleet.path} may be an old copy. If it is, put the newest one back. If you want a new machine of that name, run`
      : 'it is new, so run';
    yield finding('NEW_REPLICA', name, `${name}: ${text} \`${command}\``, command);
  }
  if (wanted.length === 0)
    yield finding(
      'NO_REPLICA',
      '',
      `no replica was checked: ${fleet.path} lists none, or all are left out. If all are lost, add a [[replica]], and run \`${command}\``,
    );
}

/** Reports each replica that is unreachable or unusable. */
function* notServingFindings(picture: Picture): Iterable<Finding> {
  const command = commandForMachines(picture);
  for (const replica of picture.replicas) {
    if (serves(replica) || lacksKeys(replica)) continue;
    const { name, state, code, why } = replica;
    if (state === 'unverified') yield finding(code, name, `${name}: ${why}. Run \`${command}\``, command);
    else if (state === 'down') yield finding(code, name, `${name}: ${why}. ${START_MACHINE}`, command);
    else yield finding(code, name, `${name}: ${why}`);
  }
}

/**
 * Advises on the machines that wait for their keys. Normally a command joins them to another replica. If the fleet has
 * had a root and every machine now waits, the keys are lost, and a backup must be restored. Only a described machine
 * that pins the root can take one.
 */
function* waitingForKeysFindings(picture: Picture): Iterable<Finding> {
  const { fleet, replicas, leaving, roots, leak } = picture;
  const waiting = replicas.filter(lacksKeys);
  if (waiting.length === 0) return;
  const areKeysLost = roots.length > 0 && !isReplacingRoot(leak) && [...replicas, ...leaving].every(lacksKeys);
  if (!areKeysLost) {
    const command = commandForMachines(picture);
    for (const { name, isAdopted } of waiting) {
      const step = isAdopted ? `${JOIN_BY_HAND}, and then run` : 'Run';
      yield finding('WAITING_FOR_KEYS', name, `${name}: it waits for its keys. ${step} \`${command}\``, command);
    }
    return;
  }
  const pinning = waiting.filter(({ expectedRoot, isAdopted }) => expectedRoot !== null && !isAdopted);
  const target = pinning.find((one) => !differsFromFile(picture.outdated, one));
  const restored = pinning.find((one) => !serves(one) && one.hasKeys === true);
  if (restored !== undefined) yield finishAdvice(restored);
  else if (target !== undefined) yield restoreAdvice(target, 'no replica has the root keys');
  else
    yield finding(
      'NO_MACHINE_TO_RESTORE',
      '',
      `no replica has the root keys, and a backup can be restored to none of them, since none pins the root and matches the fleet file. Add a [[replica]] to ${fleet.path}, and restore a backup to that new machine: see "All replicas are lost" in docs/guides/disaster-recovery.md`,
      APPLY,
    );
}

/** No replica serves, but this one has got the keys from a backup, and only has to end its setup. */
function finishAdvice(machine: Machine): Finding {
  const { name } = machine;
  const command = `dstack kms finish ${onboardUrl(machine).host}`;
  return finding(
    'KEYS_LOST',
    name,
    `${name} has root keys, as after a restore, but does not serve yet. Run \`${command}\``,
  );
}

/**
 * Reports each replica whose address leads to another machine of the fleet. Each listed replica is compared with those
 * before it, so that a pair is reported once. A machine that has left fleet.toml is compared with all listed ones.
 */
function* identityFindings(picture: Picture): Iterable<Finding> {
  const serving = picture.replicas.filter(serves);
  for (const [index, replica] of serving.entries())
    yield* addressMixUpFindings(picture, replica, serving.slice(0, index));
  // After a leak, the thief may control the machines that leave. They are not compared, so that they cannot stop the
  // steps.
  if (picture.leak !== null) return;
  for (const replica of picture.leaving.filter(serves)) yield* addressMixUpFindings(picture, replica, serving);
}

/**
 * Returns a finding if an address of this replica leads to another machine of the fleet. It compares process ids and
 * the names of audit logs, since several adopted machines may have the same measurement.
 */
function addressMixUpFindings(picture: Picture, replica: Serving, others: readonly Serving[]): Finding[] {
  const { name, url } = replica;
  // An entry that was renamed keeps its address, and is no mix-up.
  const duplicate = others.find((other) => other.url !== url && other.id === replica.id);
  if (duplicate !== undefined) {
    const text = `${name} and ${duplicate.name} are one machine. Correct the wrong address${adoptAgainAdvice(replica)}${adoptAgainAdvice(duplicate)}. Or remove one of the two entries from the fleet file, and retire that entry by running \`${commandForMachines(picture)}\` with --without <name of the removed entry>`;
    return [finding('SAME_MACHINE', name, text)];
  }
  const owner = otherOwnerOfLog(picture, replica);
  if (owner === undefined) return [];
  const text = `${name}: ${url} has the audit log that was saved from ${owner.name}. Check where that address leads`;
  return [finding('OTHER_MACHINE', name, text)];
}

/** The names of the audit logs that a replica shows on either port. */
function logNamesOf({ shownLog, port }: Serving): string[] {
  const onAdminPort = (port?.logs.logs ?? []).map(({ log }) => log);
  return [shownLog ?? '', ...onAdminPort].filter((log) => log !== '');
}

/** If an adopted replica shows an audit log that was saved only from another machine, this returns that machine. */
function otherOwnerOfLog({ machines, savedLogs }: Picture, replica: Serving): Machine | undefined {
  const shownLogs = logNamesOf(replica);
  const wasSavedFrom = ({ name }: Machine): boolean => shownLogs.some((log) => savedLogs.get(name)?.includes(log));
  if (!replica.isAdopted || wasSavedFrom(replica)) return undefined;
  return machines.find((other) => other.url !== replica.url && wasSavedFrom(other));
}

/** state/look.ts skips the admin address of a serving replica only if its token is for a later root. */
function noAdminPortText({ name, admin }: Serving): string {
  if (admin === null)
    return `${name} has no usable admin port, so little was checked. Its settings and its disk are not known, nor whether it gives keys to machines on GCP. If it has an admin port, write that address as admin in its [[replica]], and run \`${APPLY}\`.`;
  return `${name} serves a root that may have leaked, so it is not sent its admin token, and little was checked. If it stays so when the new root is active, deploy it again on an empty disk: ${DEPLOY_AGAIN}.`;
}

/**
 * Tells the operator to restore a backup to this machine.
 * @param cause the words with which the message begins
 */
export function restoreAdvice({ name, folder }: Machine, cause: string): Finding {
  return finding(
    'KEYS_LOST',
    name,
    `${cause}: restore a backup to ${name}, as docs/guides/disaster-recovery.md says for a fleet. If the policy in force does not allow ${name} as a KMS yet, and nobody has revoked or retired it, allow each measurement in ${recordFile({ folder })} first`,
  );
}

/**
 * Reports each outdated machine, which is one whose values in fleet.toml have changed since it was described. Once
 * fleet.toml lists two replicas that are not outdated, the code is REPLACED, which tells the operator to remove the
 * machine.
 */
export function* outdatedFindings(fleet: FleetFile, outdated: Picture['outdated'], command = APPLY): Iterable<Finding> {
  const hasSuccessors = fleet.replicas.filter(({ name }) => !outdated.has(name)).length >= 2;
  for (const [name, changedKeys] of outdated)
    yield finding(
      hasSuccessors ? 'REPLACED' : 'OUTDATED',
      name,
      changedKeys.length === 0
        ? `${name}: it was described before dstack-node 0.8 and keeps the defaults of its release, since a machine cannot change. Set machine.image to an image of this release`
        : `${name}: the fleet file now has another ${changedKeys.join(', ')} for it, but a machine cannot change once it is in the fleet`,
      command,
    );
}
