import type { CommandResult } from '../command-result.js';
import { table } from '../table.js';
import { canBackUp, faultsOf, isBackedUp, UPGRADE_FIRST } from './findings.js';
import { newestHeld } from './handover.js';
import { readLeak } from './leak-file.js';
import { measurementsOf, readMachines, unpinnedProvider } from './machines.js';
import { outdatedReplicas } from './new-machines.js';
import { listedMeasurements, policiesOf } from './policy-steps.js';
import { type Administered, isAdministered, isListed, lookAt, type Replica, serves } from './replicas.js';
import type { Run } from './run.js';
import { appList, LOG_LIMITS } from '../../kms/epochs/key-history.js';
import { fetchList } from '../audit/remote-logs.js';
import { sinceLastBackup } from './last-backup.js';
import type { FleetFile } from './fleet-file.js';

/** `dstack fleet status`. */
export async function status(run: Run): Promise<CommandResult> {
  const { fleet, without } = run;
  const replicas = await lookAt(run, 'listed');
  const asked = replicas.filter(isAdministered);
  const toApply = unapplied(run, replicas);
  const leak = readLeak(fleet);
  const isLeaking = leak !== null;
  const needsBackup = fleet.config.backup !== null && asked.length > 0 && !isBackedUp(replicas);
  const isAble = asked.some(canBackUp);
  const changed = sinceLastBackup(fleet);
  const faults = faultsOf(run, replicas);
  const found = [
    ...(isLeaking ? ['the steps after a leak are not finished'] : []),
    ...toApply,
    ...faults,
    ...asked.flatMap(warningsOf),
    ...(await Promise.all(asked.map(alarmsOf))).flat(),
    ...new Set(
      asked.flatMap(({ port: { roots } }) =>
        roots.problems.filter((text) => roots.application_problems.includes(text)),
      ),
    ),
    ...(new Set(asked.map(({ port }) => port.status.version)).size > 1 ? ['the replicas run different releases'] : []),
    ...(changed === 'epochs'
      ? ['the last backup has other epochs than the policy, so one of them would bring retired keys back']
      : []),
    ...(changed === 'unsaved' ? ['the last backup lacks the policy'] : []),
    ...(needsBackup
      ? [`no replica knows of a stored backup of the newest root${isAble ? '' : `: ${UPGRADE_FIRST}`}`]
      : []),
  ];
  const problems = [...new Set(found)];
  const steps: readonly (readonly [boolean, string])[] = [
    [leak?.machines.length === 0, `rotate --leaked ${fleet.policyFiles.length > 0 ? '--revoke' : '--activate'}`],
    [isLeaking, 'rotate --leaked'],
    [toApply.length > 0 || !replicas.every(serves), 'apply'],
    [faults.length === 0 && asked.some((one) => newestHeld(one) > one.rootEpoch), 'rotate --activate'],
    [faults.length === 0 && isAble && (needsBackup || changed === 'epochs' || changed === 'unsaved'), 'backup'],
  ];
  const next = steps.flatMap(([isDue, command]) => (isDue ? `dstack fleet ${command}` : []))[0] ?? null;
  const notes = [
    ...without.map((name) => `${name} was left out.`),
    ...(leak?.machines.length === 0 ? ['Copy all data out of the old guests before the next step.'] : []),
    ...unchecked(run, replicas),
    ...replicas.flatMap((one) => unpinnedProvider(fleet, one)),
    ...(changed === 'rules' ? ['The policy has changed since the last backup, which has the earlier one.'] : []),
    ...rotationNotes(fleet, asked),
  ];
  const rows = replicas.map(rowOf);
  return {
    text: [
      ...table([
        ['replica', 'state', 'release', 'root', 'holds', 'policy'],
        ...rows.map((row) => Object.values(row).map((cell) => String(cell ?? '-'))),
      ]),
      '',
      ...notes,
      ...(problems.length === 0 ? ['No problem was found.'] : problems.map((text) => `PROBLEM: ${text}`)),
      ...(next === null ? [] : [`Next: ${next}`]),
    ],
    json: { replicas: rows, problems, notes, next },
    status: problems.length === 0 ? 0 : 1,
  };
}

/** The replicas' notes on stays and moves. Each knows only its own callers. */
export function rotationNotes(fleet: FleetFile, replicas: readonly Administered[]): readonly string[] {
  const all = new Set(replicas.flatMap(({ port }) => port.roots.notes));
  all.delete(LOG_LIMITS.whole);
  // With a policy service, a replica can name only the stays of its own callers.
  const stays = [...(policiesOf(fleet)[0]?.apps ?? [])].flatMap(([id, entry]) =>
    typeof entry === 'object' && entry.rootEpoch !== undefined ? `${id} on root epoch ${entry.rootEpoch}` : [],
  );
  const notes = [...all].map((note) => {
    const names = replicas.flatMap(({ name, port }) => (port.roots.notes.includes(note) ? name : []));
    return names.length === replicas.length ? note : `${names.join(', ')}: ${note}`;
  });
  return [...notes, ...(stays.length > 0 ? [`The policy keeps ${appList(stays)}.`] : [])];
}

function rowOf(replica: Replica): Readonly<Record<string, string | number | null>> {
  const serving = serves(replica) ? replica : null;
  return {
    name: replica.name,
    state: serving?.isReady === false ? 'not ready' : replica.state,
    release: serving?.port?.status.version ?? null,
    rootEpoch: serving?.rootEpoch ?? null,
    newestRootEpoch:
      serving === null || serving.port?.roots.epochs[0]?.state === 'unknown' ? null : newestHeld(serving),
    policy: serving?.port?.status.policy_digest.slice(0, 12) || null,
  };
}

function unapplied(run: Run, replicas: readonly Replica[]): readonly string[] {
  const { fleet } = run;
  const machines = readMachines(fleet);
  return [
    ...(fleet.replicas.length === 0 ? [`${fleet.path} lists no replica`] : []),
    ...fleet.replicas.flatMap(({ name }) => (machines.some((one) => one.name === name) ? [] : `${name}: it is new`)),
    ...machines.flatMap((one) => (isListed(fleet, one) ? [] : `${one.name}: it has left the file, and is not retired`)),
    ...[...outdatedReplicas(run)].map(([name, keys]) => `${name}: it was described with another ${keys.join(', ')}`),
    ...replicas
      .filter(isAdministered)
      .flatMap(({ name, port }) =>
        port.status.handover_seconds_left > 0 ? `${name}: its handover window is open` : [],
      ),
  ];
}

/** The checks that compare are left out, since this command has compared anew. */
function warningsOf({
  name,
  port: {
    status: { checks, need_restart: changed },
  },
}: Administered): readonly string[] {
  const warnings = checks.filter(
    (check) => check.status === 'warning' && !['replicas', 'backup', 'epochs'].includes(check.name),
  );
  return [
    ...warnings.map(({ reason, detail }) => `${name}: ${detail || reason}`),
    ...(changed.length > 0 ? [`${name}: it needs a restart for ${changed.join(', ')}`] : []),
  ];
}

async function alarmsOf({ name, port }: Administered): Promise<readonly string[]> {
  const { alarms = [], problems = [] } = (await fetchList(port.call, false)) ?? {};
  const alarm = "a peer's audit log was cut or replaced, as `dstack kms acknowledge` on this replica shows";
  return [...problems, ...(alarms.length > 0 ? [alarm] : [])].map((text) => `${name}: ${text}`);
}

function unchecked({ fleet }: Run, replicas: readonly Replica[]): readonly string[] {
  const known = new Set([...readMachines(fleet), ...replicas].flatMap(measurementsOf));
  const strangers = [...new Set(listedMeasurements(fleet))].filter((one) => !known.has(one));
  return [
    ...replicas.filter(serves).flatMap(({ name, port }) => {
      if (!port?.status.shared_settings.length)
        return `${name} shows neither its settings nor its policy, so they were not compared.`;
      return port.status.policy_digest === ''
        ? `The policy of ${name} has no digest, so only its address was compared.`
        : [];
    }),
    ...strangers.map((one) => `The policy also allows the KMS ${one}, which is not of this fleet.`),
    ...(fleet.config.backup === null ? [`${fleet.path} names no holders, so the fleet has no backup.`] : []),
  ];
}
