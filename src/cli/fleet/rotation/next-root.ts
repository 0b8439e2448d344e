// The steps of a planned rotation. planner/root-rules.ts decides when each is taken.
import { Admin } from '../../../../gen/dstack/kms/v1/admin_pb.ts';
import { type FleetFile, hasDatabase } from '../../shared/fleet-file/fleet-file.ts';
import { type Root, trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { demandNextVersions } from '../apps/next-versions.ts';
import { allowancesWithActivation } from '../apps/requests.ts';
import { ensureBackup } from '../backup/backup.ts';
import { linesOf, PersonMustAct, stoppedAt } from '../finding.ts';
import { readMachines } from '../folder/machines.ts';
import { movedNotes } from '../judge/applications.ts';
import { judge } from '../judge/judge.ts';
import { measurementsOf } from '../machines/machines.ts';
import { listsOf } from '../policy/chain-lists.ts';
import { changePolicy, readPolicy } from '../policy/change-policy.ts';
import { activation, type Edit, registration } from '../policy/change.ts';
import { demandNewestFolder } from '../policy/old-folder.ts';
import { measurementsInForce } from '../policy/policy.ts';
import { policyOf } from '../policy/store-contents.ts';
import { refused, type Run } from '../run.ts';
import { demandWorkingFleet, wholeFleet, wholeFleetIn } from '../state/demand.ts';
import { heldRoots } from '../state/look.ts';
import { SLOW_CALL_MS } from '../state/main-port.ts';
import { withDetails } from '../state/picture.ts';
import {
  type Administered,
  hasRoomForAuditLog,
  lacksRegistration,
  type Replica,
  stateOfRoot,
} from '../state/replicas.ts';
import { isSameRoot, trustRoot } from '../state/trusted-roots.ts';
import { movedApps, noteHeld, noteStays } from './preparation.ts';
import { type PreparedRoot, risksOf } from './rotation-advice.ts';
import { assertPublished, writeTokenKeys } from './token-keys.ts';
import { waitForAgents } from './wait-for-agents.ts';

/** Asks the replicas again, and names those that match. */
async function namesOfReplicasWhere(run: Run, matches: (replica: Administered) => boolean): Promise<string[]> {
  return (await wholeFleet(run)).filter(matches).map(({ name }) => name);
}

export const registerFirstRoot = (run: Run, root: Root): Promise<void> =>
  changePolicy(run, registration(0, root), () => namesOfReplicasWhere(run, lacksRegistration));

/** Verifies the root for this epoch: one that a replica holds already, or else a new one. */
export async function makeNextRoot(run: Run, replicas: readonly Administered[], epoch: number): Promise<void> {
  const { fleet } = run;
  const existing = existingRoot(fleet, replicas, epoch);
  const measurements = await measurementsOfMakers(run, replicas);
  if (existing === undefined && measurements.length === 0)
    throw stoppedAt('TOO_FEW_REPLICAS', '', [
      'no new root was made, since this command knows no KMS measurement with which to verify one. The measurements of adopted replicas are known only from a policy file.',
      `Add a [[replica]] that is not adopted to ${fleet.path}.`,
    ]);
  if (existing === undefined) await demandNewestFolder(run, replicas);
  const root = existing ?? (await createRoot(run, replicas, epoch));
  if (root === undefined)
    throw refused(
      `no replica has made root epoch ${epoch}: the replica that was asked has answered without that root.`,
      `A replica makes only the root after its current one, and this one may not have reached root epoch ${epoch - 1} yet. Repeat this command when \`dstack fleet status\` shows every replica at root epoch ${epoch - 1}.`,
    );
  await trustRoot(run, epoch, root, measurements);
}

/** The registered root of this epoch, or else the one that this folder has verified. A copy with its evidence is preferred. */
function existingRoot(fleet: FleetFile, replicas: readonly Administered[], epoch: number): Root | undefined {
  const held = replicas
    .flatMap(({ port }) => port.roots[epoch] ?? [])
    .toSorted((a, b) => b.attestation.length - a.attestation.length);
  const registered = held.find(({ state }) => state === 'registered');
  return registered ?? held.find((one) => isSameRoot(one, trustedRoots(fleet)[epoch]));
}

/** The measurements of the machines that may make a new root. The root's evidence must show one of them. */
async function measurementsOfMakers(run: Run, replicas: readonly Administered[]): Promise<string[]> {
  const described = readMachines(run.fleet).filter(({ isAdopted }) => !isAdopted);
  const computed = described.flatMap(measurementsOf);
  if (!replicas.some(({ isAdopted }) => isAdopted)) return computed;
  // An adopted machine was made by hand, and the commands have no verified measurement of it. The policy has the one
  // that the operator has computed.
  return [...computed, ...measurementsInForce(await readPolicy(run, true))];
}

/**
 * Has one replica create the root of this epoch, and returns that root unverified. It prefers a replica with room on
 * its disk, and among those one that is not adopted, since the commands have computed its measurement.
 */
async function createRoot({ say }: Run, replicas: readonly Administered[], epoch: number): Promise<Root | undefined> {
  const candidates = replicas.some(hasRoomForAuditLog) ? replicas.filter(hasRoomForAuditLog) : replicas;
  const maker = candidates.find(({ isAdopted }) => !isAdopted) ?? candidates[0];
  if (maker === undefined) return undefined;
  say(`Having ${maker.name} create root epoch ${epoch}.`);
  return heldRoots(await maker.port.call(Admin.method.createRootEpoch, {}, SLOW_CALL_MS))[epoch];
}

/**
 * Registers the root in the policy, and gives every application a stay, so that each keeps its keys when the root is
 * activated. One that was moved after an earlier call gets no stay again. A chain has no stays, and gets the
 * entries that are in use in its new epoch instead.
 */
export async function registerWithStays(run: Run, epoch: number, root: Root): Promise<void> {
  const lists = await listsOf(run, epoch);
  const moved = await movedApps(run.fleet, await policyOf(run.fleet), epoch, root);
  const stays: Edit[] = (await readPolicy(run))?.canStay ? [{ kind: 'stay-all', except: moved }] : [];
  return changePolicy(run, registration(epoch, root, ...lists, ...stays), async () => {
    const replicas = await wholeFleet(run);
    return replicas.some((one) => stateOfRoot(one, epoch) === 'registered') ? [] : replicas.map(({ name }) => name);
  }).finally(async () => {
    if (!hasDatabase(run.fleet)) await noteStays(run.fleet, await policyOf(run.fleet), root);
  });
}

/**
 * Checks that the fleet works with this root on every replica, backs the root up, and finds the applications that its
 * activation would strand.
 * @param wasHeld true if every replica had it before this command
 */
export async function secureRoot(run: Run, epoch: number, root: Root, wasHeld: boolean): Promise<PreparedRoot> {
  const picture = await withDetails(await demandWorkingFleet(run));
  const heldSince = await noteHeld(run.fleet, root, wholeFleetIn(picture), wasHeld);
  const backupAdvice = await ensureBackup(run, true);
  const tokenKeys = await writeTokenKeys(run, wholeFleetIn(picture)[0]);
  const stranded = judge(picture).filter(
    ({ code }) => code === 'APPLICATIONS_STRANDED' || code === 'APPLICATIONS_UNKNOWN',
  );
  return { epoch, picture, heldSince, backupAdvice, tokenKeys, stranded };
}

/** Returns once the named applications, the token's relying parties and the agents can follow the activation. */
export async function awaitFollowers(run: Run, { epoch, picture, tokenKeys, heldSince }: PreparedRoot): Promise<void> {
  for (const line of linesOf(movedNotes(picture, true))) run.say(line);
  await demandNextVersions(run, epoch);
  if (tokenKeys !== null) await assertPublished(tokenKeys);
  await waitForAgents(run, wholeFleetIn(picture), heldSince);
}

/** Makes this root the policy's current one, and waits until every replica serves it. */
export async function activateRoot(
  run: Run,
  replicas: readonly Replica[],
  { epoch, root }: { readonly epoch: number; readonly root: Root },
  prepared: PreparedRoot | null,
): Promise<void> {
  // The operator may acknowledge other KMSs with --without.
  const machines = [...readMachines(run.fleet), ...replicas, ...readMachines(run.fleet, 'retired')];
  const edits = [
    ...allowancesWithActivation(run, epoch),
    activation(epoch, root, [...machines.flatMap(measurementsOf), ...(run.acknowledged ?? [])]),
  ];
  await changePolicy(run, { code: 'ACTIVATE_ROOT', subject: String(epoch), edits }, () =>
    namesOfReplicasWhere(run, ({ rootEpoch }) => rootEpoch !== epoch),
  ).catch((error: unknown) => {
    throw error instanceof PersonMustAct && prepared !== null
      ? new PersonMustAct(...risksOf(prepared), ...error.findings)
      : error;
  });
}
