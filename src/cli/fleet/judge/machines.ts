// Is each entry of fleet.toml one machine of its own, which answers, and is as the file describes it?
import { join } from 'node:path';
import { APPLY, type Finding, finding } from '../finding.js';
import type { Machine } from '../machines.js';
import type { Picture } from '../picture.js';
import { isAdministered, isFrom04, isListed, lacksKeys, type NotServing, serves, type Serving } from '../replicas.js';

export function* machineFindings(picture: Picture): Iterable<Finding> {
  const { fleet, without, replicas, leaving, machines, leak } = picture;
  const [serving, known] = [replicas.filter(serves), machines.map(({ name }) => name)];
  for (const { name } of fleet.replicas.filter((one) => ![...known, ...without].includes(one.name)))
    yield finding('NEW_REPLICA', name, `${name}: it is new, so run \`${APPLY}\``, APPLY);
  if (fleet.replicas.every(({ name }) => without.includes(name)))
    yield finding(
      'NO_REPLICA',
      '',
      `no replica was checked: ${fleet.path} lists none, or all are left out. If all are lost, add a [[replica]], and run \`${APPLY}\``,
    );
  const absent = replicas.filter((one): one is NotServing => !serves(one));
  for (const { name, state, code, why } of absent)
    if (code !== 'WAITING_FOR_KEYS') yield finding(code, name, `${name}: ${why}`, state === 'down' ? APPLY : undefined);
  yield* waitingForKeys(picture, absent);

  for (const [at, replica] of serving.entries()) yield* identityOf(picture, replica, serving.slice(0, at));
  // After a leak, no machine from before may hold the steps up.
  for (const replica of leak === null ? leaving.filter(serves) : []) yield* identityOf(picture, replica, serving);
  for (const replica of serving) yield* unchecked(replica, picture.firstSafeEpoch > 0);

  for (const { name } of machines.filter((one) => !isListed(fleet, one)))
    yield finding('NOT_RETIRED', name, `${name}: it has left the file, and is not retired`, APPLY);
  yield* outdatedFindings(picture);
  for (const { name, port } of replicas.filter(isAdministered))
    if (port.status.handoverSecondsLeft > 0)
      yield finding('WINDOW_OPEN', name, `${name}: its handover window is open`, APPLY);
}

function* waitingForKeys(
  { fleet, replicas, leaving, roots, leak }: Picture,
  absent: readonly NotServing[],
): Iterable<Finding> {
  const waiting = absent.filter(lacksKeys);
  const mayHaveKeys = [...replicas, ...leaving].filter((one) => !lacksKeys(one));
  const target = waiting.find(({ expectedRoot, isAdopted }) => expectedRoot !== null && !isAdopted);
  const next = leak?.machines.length ? 'dstack fleet rotate --leaked' : APPLY;
  if (waiting.length === 0 || roots.length === 0 || next !== APPLY || mayHaveKeys.length > 0)
    for (const { name, why } of waiting)
      yield finding('WAITING_FOR_KEYS', name, `${name}: ${why}: run \`${next}\``, next);
  else if (target !== undefined) yield restoreTo(target, 'no replica has the root keys');
  else
    yield finding(
      'NO_MACHINE_TO_RESTORE',
      '',
      `no replica has the root keys, and none can take a backup, since none was described with its root. Add a [[replica]] to ${fleet.path}, and restore a backup to it`,
      APPLY,
    );
}

export function restoreTo({ name, folder }: Machine, cause: string): Finding {
  return finding(
    'KEYS_LOST',
    name,
    `${cause}: restore a backup to ${name}, as docs/guides/disaster-recovery.md says for a fleet. The policy in force must allow its measurement, which is that of ${join(folder, 'app-compose.json')}`,
  );
}

const logsOf = ({ shownLog, port }: Serving): string[] =>
  [shownLog, ...(port?.logs?.logs ?? []).map(({ log }) => log)].flatMap((log) => log || []);

/** A described machine has shown its own measurement already. Adopted ones may share theirs. */
function* identityOf(
  { machines, savedLogs }: Picture,
  replica: Serving,
  others: readonly Serving[],
): Iterable<Finding> {
  const { name, url, admin, id, shownLog, port } = replica;
  const [logs, served] = [logsOf(replica), port?.logs?.logs ?? []];
  if (shownLog !== null && served.length > 0 && !served.some(({ log }) => log === shownLog))
    return yield finding('OTHER_MACHINE', name, `${name}: ${admin} is not the admin port of the KMS at ${url}`);
  const isSame = (other: Serving): boolean =>
    id !== null && other.id !== null ? id === other.id : logsOf(other).some((log) => logs.includes(log));
  // An entry that was renamed keeps its address.
  const twin = others.find((other) => other.url !== url && isSame(other));
  if (twin !== undefined)
    return yield finding(
      'SAME_MACHINE',
      name,
      `${name} and ${twin.name} are one machine. Mend the address that leads astray, or remove one entry and retire it with --without`,
    );
  const hasSaved = (machine: Machine): boolean => logs.some((log) => savedLogs.get(machine.name)?.includes(log));
  const owner = machines.find((other) => other.url !== url && hasSaved(other));
  if (owner !== undefined && replica.isAdopted && !hasSaved(replica))
    yield finding('OTHER_MACHINE', name, `${name}: ${url} has the audit log that was saved from ${owner.name}`);
}

function* unchecked(replica: Serving, followsLeak: boolean): Iterable<Finding> {
  const { name, id, shownLog, port } = replica;
  const say = (text: string): Finding => finding('NOT_CHECKED', name, `${name} ${text}.`);
  if (port === null) yield finding('NO_ADMIN_PORT', name, `${name} has no usable admin port, so little was checked.`);
  else if (!isFrom04(replica)) yield say('shows neither its settings nor its policy, so they were not compared');
  if (id === null && followsLeak)
    yield say(
      'is older than release 0.5, so it may certify the leaked keys of a running Nitro Enclave. Upgrade it if you have enclaves',
    );
  if (id === null && port !== null && (shownLog === null || !port.logs?.logs.length))
    yield say('shows no identity, so it is not known whether its admin port is that of the same machine');
  else if (id === null && port !== null)
    yield say('shows no identity, so only its audit log ties its two ports together. A balancer would go unnoticed');
}

export function* outdatedFindings({ fleet, outdated }: Pick<Picture, 'fleet' | 'outdated'>): Iterable<Finding> {
  const current = fleet.replicas.filter(({ name }) => !outdated.has(name));
  for (const [name, keys] of outdated)
    yield finding(
      current.length < 2 ? 'OUTDATED' : 'REPLACED',
      name,
      `${name}: it was described with another ${keys.join(', ')}, and a machine cannot change`,
      APPLY,
    );
}
