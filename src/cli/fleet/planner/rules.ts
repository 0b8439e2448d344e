// The rules of the planner, in their order. Each names the steps of one kind whose needs are met.
import { about } from '../finding.ts';
import { canHandOver, lackingRoots } from '../machines/handover.ts';
import { type Edit, registration } from '../policy/change.ts';
import { measurementsIn, measurementsInForce, type Wait } from '../policy/policy.ts';
import { answersOnAdminPort, lacksKeys, type Replica, serves } from '../state/replicas.ts';
import type { Rule } from './plan.ts';
import type { Item, Situation } from './situation.ts';

const hasMachine = ({ machines }: Situation, { name }: Pick<Replica, 'name'>): boolean =>
  machines.some((one) => one.name === name);
const waitsFor = (waits: readonly Wait[], { name }: Replica): boolean => waits.some(({ subject }) => subject === name);
/** A change of versions holds up nothing else. */
const waitsForMachines = (waits: readonly Wait[]): boolean => waits.some(({ code }) => code !== 'ALLOW_VERSIONS');
const differs = ({ differing }: Situation, { name }: Replica): boolean => differing.includes(name);
const hasKeysInSetup = (replica: Replica): boolean => !serves(replica) && replica.hasKeys === true;

/** A second root would give applications other keys. */
function* noSecondRoot({ roots, machines, hasAdoptedEntry, allowed }: Situation): Iterable<Item> {
  if (roots.length > 0) return;
  const own = machines.flatMap(({ measurement, secondMeasurement }) => [measurement, secondMeasurement]);
  if (hasAdoptedEntry || machines.some(({ expectedRoot }) => expectedRoot !== null)) yield { hold: 'second-root' };
  else if (allowed?.roots === null) yield { hold: 'unreadable-policy' };
  else if (allowed?.roots?.keys.length || measurementsIn(allowed).some((one) => !own.includes(one)))
    yield { hold: 'second-root' };
  // The first machine would refuse to make a root then, so the operator is told before it is deployed.
  else if (machines.length === 0 && allowed?.hasApplications) yield { hold: 'has-application' };
}

function* adopt(situation: Situation): Iterable<Item> {
  for (const entry of situation.entries)
    if (entry.isAdopted && !hasMachine(situation, entry)) yield { step: 'adopt', entry };
}

const checkLockouts: Rule = ({ roots }) => (roots.length > 0 ? [{ step: 'check-lockouts' }] : []);

/** A folder that has not verified the current root may be an old copy, with machines that were retired after a leak. */
function* verifiedRoot({ roots, allowed }: Situation): Iterable<Item> {
  const { current = 0, keys = [] } = allowed?.roots ?? {};
  if (keys.length > 0 && keys[current] !== roots[current]?.k256_pubkey)
    yield { hold: 'unverified-root', epoch: current };
}

function* stillAllowed({ described, allowed }: Situation): Iterable<Item> {
  const inForce = measurementsInForce(allowed);
  for (const { replica, measurements, wasAllowed } of allowed?.kmss ? described : [])
    if (wasAllowed && !measurements.every((one) => inForce.includes(one)))
      yield { hold: 'no-longer-allowed', machine: replica };
}

/** An old copy of the folder would add machines to a fleet that it does not know. */
function* newestFolder(situation: Situation): Iterable<Item> {
  const { roots, entries, replicas, presence } = situation;
  const isNew = (one: Replica): boolean =>
    one.state === 'unverified' || lacksKeys(one) || presence.get(one.name) === 'absent';
  const addsMachine =
    entries.some((entry) => !hasMachine(situation, entry)) ||
    replicas.some(isNew) ||
    situation.discarded.length > 0 ||
    situation.described.some(({ wasAllowed }) => !wasAllowed);
  if (roots.length > 0 && addsMachine) yield { step: 'check-folder' };
}

/** A machine that the platform has not shown may exist all the same. */
function* platformAnswers({ unanswered, replicas }: Situation): Iterable<Item> {
  const findings = unanswered.filter(({ subject }) => replicas.some(({ name }) => name === subject));
  if (findings.length > 0) yield { hold: 'unanswered', findings };
}

function* discard({ discarded }: Situation): Iterable<Item> {
  for (const machine of discarded) yield { step: 'discard', machine };
}

const prepare: Rule = () => [{ step: 'prepare' }];

/** Until there is a root to pin, only the machine that makes it is described. */
function* describe(situation: Situation): Iterable<Item> {
  const { entries, roots, replicas } = situation;
  const added = entries.filter((entry) => !entry.isAdopted && !hasMachine(situation, entry));
  const due = roots.length > 0 ? added : replicas.length === 0 ? added.slice(0, 1) : [];
  if (due.length > 0) yield { step: 'describe', entries: due };
  else if (roots.length === 0 && replicas.length === 0) yield { hold: 'no-replica' };
}

/** Whoever reaches a machine without keys can give it a root, so such a machine is closed. */
function* deploy(situation: Situation): Iterable<Item> {
  const { replicas, presence, discarded } = situation;
  for (const machine of replicas) {
    if (discarded.includes(machine) || (differs(situation, machine) && presence.get(machine.name) === 'absent'))
      continue;
    const isOpen = presence.get(machine.name) === 'open';
    if (machine.state === 'down') yield { step: 'bring', machine, to: isOpen ? 'open' : 'closed' };
    if (machine.state === 'unverified' || (machine.state === 'onboarding' && isOpen))
      yield { step: 'bring', machine, to: 'closed' };
  }
}

/** A machine that does not give keys may have moved to another host. */
function* identify({ described }: Situation, waits: readonly Wait[]): Iterable<Item> {
  for (const { replica: machine } of described) {
    const isInDoubt = machine.state === 'unverified' || lacksKeys(machine) || (serves(machine) && !machine.isReady);
    if (isInDoubt && !waitsFor(waits, machine)) yield { step: 'identify', machine };
  }
}

/** One change has all that is due. The root and the applications wait for the machines that are about to be verified. */
function* allow({ described, roots, allowed, leakMarks, creations, hasOpenChange }: Situation): Iterable<Item> {
  const [first] = roots;
  const isComplete = first !== undefined && described.every(({ measurements }) => measurements.length > 0);
  // An adopted root has no evidence here, and is left as it is.
  const isUnregistered =
    isComplete && roots.length === 1 && first.attestation !== '' && allowed?.roots?.keys.length === 0;
  const ofRoot: readonly Edit[] = isUnregistered ? registration(0, first).edits : [];
  const edits = [...leakMarks, ...ofRoot, ...described.flatMap((one) => one.edits), ...(isComplete ? creations : [])];
  const subject = described.find((one) => one.edits.length > 0)?.replica.name ?? '';
  if (edits.length > 0 || hasOpenChange) yield { step: 'change', change: { code: 'ALLOW_KMS', subject, edits } };
}

function* bootstrap(situation: Situation): Iterable<Item> {
  const {
    roots,
    described: [first],
    findings,
  } = situation;
  if (roots.length > 0 || !first?.wasAllowed) return;
  const { replica: machine } = first;
  if (machine.state === 'onboarding' && differs(situation, machine)) return;
  if (machine.state === 'onboarding' || machine.state === 'unusable') yield { step: 'bootstrap', machine };
  if (machine.state === 'onboarding' && !lacksKeys(machine))
    yield { hold: 'faults', findings: about(findings, 'identity', 'reach') };
}

/** No key moves while an address leads to a wrong machine. */
function* rightMachines({ roots, findings }: Situation): Iterable<Item> {
  const faults = about(findings, 'identity');
  if (roots.length > 0 && faults.length > 0) yield { hold: 'faults', findings: faults, mayPass: true };
}

export function* closeWindows({ sources }: Situation): Iterable<Item> {
  const machines = sources.filter(answersOnAdminPort).filter(({ port }) => port.status.handoverSecondsLeft > 0);
  if (machines.length > 0) yield { step: 'close-windows', machines };
}

/** A root has two copies before anybody can ask for a key. A replica under a leaked root stays closed. */
function* open(situation: Situation): Iterable<Item> {
  const { replicas, sources, presence, firstSafeEpoch, hasTwoCopies, canBackUp } = situation;
  const closedAmong = (some: readonly Replica[]): Replica[] =>
    some
      .filter(answersOnAdminPort)
      .filter(({ name, rootEpoch }) => presence.get(name) === 'closed' && rootEpoch >= firstSafeEpoch);
  const opening = (machine: Replica): Item => ({ step: 'bring', machine, to: 'open' });
  if (hasTwoCopies) yield* closedAmong(replicas).map(opening);
  else if (canBackUp && closedAmong(replicas).length > 0) yield { step: 'back-up' };
  // The only machine with the root has other holders than the file, so the second copy can come only from a join.
  else if (!canBackUp && waitingToJoin(situation).length > 0) yield* closedAmong(sources).map(opening);
}

/** A machine that differs from the file may have a withdrawn holder or a weaker setting. It may only end its set-up. */
function waitingToJoin(situation: Situation): Replica[] {
  return (situation.roots.length > 0 ? situation.described : [])
    .flatMap(({ replica, edits }) => (edits.length === 0 && lacksKeys(replica) ? [replica] : []))
    .filter((machine) => !differs(situation, machine) || hasKeysInSetup(machine));
}

function* join(situation: Situation, waits: readonly Wait[]): Iterable<Item> {
  const { findings } = situation;
  const sources = reachableSources(situation);
  const hasSource = sources.filter(serves).some(canHandOver);
  const waiting = waitingToJoin(situation);
  const joining = waiting.filter((machine) => hasSource || hasKeysInSetup(machine));
  for (const machine of joining) yield { step: 'join', machine, sources };
  if (joining.length > 0 || waiting.length === 0) return;
  if (findings.some(({ code }) => code === 'KEYS_LOST')) yield { hold: 'needs-holders' };
  else if (!waitsForMachines(waits)) yield { hold: 'no-source', mayPass: true };
}

/** It follows the joins, since a new machine may be meant to replace one that can store no further root. */
export function* fetch(situation: Situation): Iterable<Item> {
  const sources = reachableSources(situation);
  const machines = lackingRoots(situation.replicas, sources).filter((machine) => !differs(situation, machine));
  if (machines.length > 0) yield { step: 'fetch', machines, sources };
}

/** A replica reaches another like anybody else. */
const reachableSources = ({ sources, presence }: Situation): Replica[] =>
  sources.filter(({ name }) => presence.get(name) !== 'closed');

const showBackup: Rule = ({ isBackupUnknown }) => (isBackupUnknown ? [{ step: 'show-backup' }] : []);

export function* usableMachines(
  { roots, replicas, discarded, findings, differences }: Situation,
  waits: readonly Wait[],
): Iterable<Item> {
  const unusable = about(findings, 'identity', 'reach').filter(
    ({ subject, remedy }) =>
      replicas.some((one) => one.name === subject && !discarded.includes(one)) &&
      (remedy === 'mend-address' || remedy === 'inspect'),
  );
  if (unusable.length > 0 && (roots.length > 0 || waits.length === 0)) yield { hold: 'faults', findings: unusable };
  // A machine gets no keys before the policy in force lists it.
  else if (differences.length > 0 && waits.some(({ code }) => code === 'DOWN'))
    yield { hold: 'differences', findings: differences, mayPass: true };
}

/** The first version brings the delay, which must not fall on the rest of the set-up. */
function* allowVersions({
  allowances: edits,
  hasHadVersion,
  hasTwoCopies,
  entries,
  described,
}: Situation): Iterable<Item> {
  const settled = described.filter((one) => one.wasAllowed).length;
  const isSetUp = hasHadVersion || settled === entries.filter(({ isAdopted }) => !isAdopted).length;
  if (edits.length === 0 && !hasHadVersion) return;
  if (isSetUp && (hasTwoCopies || edits.length === 0))
    yield { step: 'change', change: { code: 'ALLOW_VERSIONS', subject: '', edits } };
}

/** Says why `allowVersions` has held a request back, unless a wait does. */
function* heldVersions({ allowances, hasTwoCopies }: Situation, waits: readonly Wait[]): Iterable<Item> {
  if (allowances.length > 0 && waits.length === 0) yield { hold: hasTwoCopies ? 'set-up-open' : 'one-copy' };
}

/** Applications leave the outdated machines before those are retired. */
function* moveNames(
  { readyWithAllRoots, findings, unlisted, presence, without }: Situation,
  waits: readonly Wait[],
): Iterable<Item> {
  const reachable = readyWithAllRoots.filter(({ name }) => presence.get(name) !== 'closed');
  const staying = reachable.filter(
    ({ name }) => !findings.some(({ code, subject }) => code === 'REPLACED' && subject === name),
  );
  // A short outage is no reason to move a name, but a retirement is.
  const hasOutage =
    about(findings, 'reach', 'health').length > 0 || without.some((name) => presence.get(name) === 'unknown');
  const isDue = unlisted.length > 0 || !hasOutage;
  if (isDue && !waitsForMachines(waits)) yield { step: 'check-names', machines: staying };
}

function* retire({ unlisted: machines, readyWithAllRoots }: Situation, waits: readonly Wait[]): Iterable<Item> {
  if (machines.length === 0 || waitsForMachines(waits)) return;
  yield readyWithAllRoots.length >= 2 ? { step: 'retire', machines } : { hold: 'too-few-to-retire', mayPass: true };
}

/** A machine cannot change, so one whose values in fleet.toml have changed must be replaced. */
function* upToDate({ findings }: Situation, waits: readonly Wait[]): Iterable<Item> {
  if (!waitsForMachines(waits) && findings.some(({ code }) => code === 'OUTDATED' || code === 'REPLACED'))
    yield { hold: 'outdated' };
}

const confirm: Rule = (_situation, waits) => (waitsForMachines(waits) ? [] : [{ step: 'confirm' }]);

function* backUp({ findings, replicas, canBackUp }: Situation, waits: readonly Wait[]): Iterable<Item> {
  const isDue = findings.some(({ code }) => code === 'BACKUP_DUE' || code === 'CONTROL_NOT_SAVED');
  if (isDue && canBackUp && replicas.every(answersOnAdminPort) && !waitsForMachines(waits)) yield { step: 'back-up' };
}

function* deleteRetired({ retired, presence }: Situation): Iterable<Item> {
  for (const machine of retired)
    if (['closed', 'open'].includes(String(presence.get(machine.name)))) yield { step: 'bring', machine, to: 'absent' };
}

const allAnswered: Rule = ({ unanswered: findings }) => (findings.length > 0 ? [{ hold: 'unanswered', findings }] : []);

const BEFORE_MACHINES: readonly Rule[] = [verifiedRoot, stillAllowed, platformAnswers];
const NEW_MACHINES: readonly Rule[] = [prepare, describe, deploy, identify, allow];
export const MACHINES: readonly Rule[] = [...BEFORE_MACHINES, ...NEW_MACHINES];
export const COPIES: readonly Rule[] = [closeWindows, open, join, fetch];

/** Each list is the plan of one request. */
export const RULES = {
  apply: [
    noSecondRoot,
    adopt,
    checkLockouts,
    ...BEFORE_MACHINES,
    newestFolder,
    discard,
    ...NEW_MACHINES,
    bootstrap,
    rightMachines,
    ...COPIES,
    showBackup,
    usableMachines,
    allowVersions,
    moveNames,
    retire,
    upToDate,
    confirm,
    backUp,
    deleteRetired,
    heldVersions,
    allAnswered,
  ],
  createApps: [
    verifiedRoot,
    ({ creations: edits }) =>
      edits.length > 0 ? [{ step: 'change', change: { code: 'ALLOW_VERSIONS', subject: '', edits } }] : [],
  ],
  allow: [verifiedRoot, allowVersions, heldVersions],
  names: [moveNames],
  /** These only look. */
  status: [moveNames, deleteRetired],
} as const satisfies Record<string, readonly Rule[]>;
