// The planned rotation of the root. `dstack fleet rotate` prepares the next root, and a later call with --activate
// makes it current. An application is stranded if it would lose its keys at that activation.
import { Admin } from '../../../../gen/dstack/kms/v1/admin_pb.js';
import { deploymentsUnder } from '../apps/allow.js';
import { demandNextVersions } from '../apps/next-versions.js';
import { allowancesDue } from '../apps/requests.js';
import { allowAdvice } from '../apps/versions.js';
import { ensureBackup } from '../backup/backup.js';
import { listsOf } from '../policy/chain-lists.js';
import { demandWorkingFleet, everyReplica, wholeFleet, wholeFleetIn } from '../state/demand.js';
import { about, finding, type Finding, linesOf, PersonMustAct, Stopped, stoppedAt } from '../finding.js';
import { type FleetFile, hasDatabase } from '../../shared/fleet-file/fleet-file.js';
import { readMachines } from '../folder/machines.js';
import { currentCaFile } from '../../shared/fleet-folder/paths.js';
import { type Root, trustedRoots } from '../../shared/fleet-folder/roots.js';
import { spreadRoots } from '../machines/handover.js';
import { judge } from '../judge/judge.js';
import { movedNotes } from '../judge/applications.js';
import { unknownMeasurements } from '../judge/policy.js';
import { heldRoots } from '../state/look.js';
import { SLOW_CALL_MS } from '../state/main-port.js';
import { observe, type Picture, withDetails } from '../state/picture.js';
import { measurementsOf } from '../machines/machines.js';
import { policyOptions } from '../../shared/fleet-file/policy-places.js';
import { changePolicy, readPolicy } from '../policy/change-policy.js';
import { activation, type Edit, registration } from '../policy/change.js';
import { measurementsInForce } from '../policy/policy.js';
import { policyOf } from '../policy/store-contents.js';
import { movedApps, noteHeld, noteStays } from './preparation.js';
import { type Administered, hasRoomForAuditLog } from '../state/replicas.js';
import { refused, type Run } from '../run.js';
import { assertPublished, type TokenKeys, writeTokenKeys } from './token-keys.js';
import { isSameRoot, trustRoot } from '../state/trusted-roots.js';
import { waitForAgents } from './wait-for-agents.js';

const ACTIVATE = 'dstack fleet rotate --activate';

const NO_STAYS =
  'A contract cannot let an application stay on its root. Have the activation sent only if you accept that: see "Without a stay" in docs/guides/rotating-keys.md.';

/** Said before a planned rotation of the root or of an application. */
export const EARLIER_KEYS =
  'Note: once an application has new keys, a guest of upstream dstack 0.6.4 or later gets no earlier ones, since it sends no proof. It then fails to boot with secrets of an earlier epoch, and its application cannot read earlier data. Seal its secrets again before it restarts, and set insecureKeysWithoutProof in its policy entry while its data is encrypted again: see "Guests of upstream dstack" in docs/guides/rotating-keys.md.';

const stateOfRoot = ({ port }: Administered, epoch: number): string | undefined => port.roots[epoch]?.state;

/**
 * Prepares the next root, and activates it if `activate` is true. With `activate` it creates no root, so that a
 * repeated command begins no second rotation.
 */
export async function rotateRoot(run: Run, activate: boolean): Promise<readonly string[]> {
  const { fleet } = run;
  run.say(EARLIER_KEYS);
  const replicas = await fleetForRotation(run);
  const current = await currentRootEpoch(run, replicas);
  const next = current + 1;
  const isPrepared =
    replicas.some((one) => stateOfRoot(one, next) === 'registered') || trustedRoots(fleet).length > next;
  if (activate && !isPrepared) return repeatActivation(run, current);
  if (!isPrepared) await demandWorkingFleet(run);

  const prepared = await prepareRoot(run, replicas, next);
  // Where nothing can stay, no edit would end these findings. The signers decide then, and get them with the change.
  const isSignersChoice = (await readPolicy(run))?.canStay === false;
  if (prepared.stranded.length > 0 && !isSignersChoice) throw reportStranded(fleet, prepared, activate);
  const risks = prepared.stranded.length === 0 ? [] : [...prepared.stranded, finding('NOTE', '', NO_STAYS)];
  for (const line of linesOf(movedNotes(prepared.picture, activate))) run.say(line);
  if (!activate) throw new PersonMustAct(...risks, askForActivation(prepared));
  await demandNextVersions(run, next);
  if (prepared.tokenKeys !== null) await assertPublished(prepared.tokenKeys);
  await waitForAgents(run, wholeFleetIn(prepared.picture), prepared.heldSince);
  return activateEpoch(run, next).catch((error: unknown) => {
    throw error instanceof PersonMustAct ? new PersonMustAct(...risks, ...error.findings) : error;
  });
}

/**
 * Returns the replicas, after it has checked that all of them answer, none is too old for a rotation, and no machine
 * waits to be retired. If the policy does not know the first root yet, it registers that root.
 */
export async function fleetForRotation(run: Run): Promise<readonly Administered[]> {
  const { fleet } = run;
  const picture = await observe(run);
  const replicas = wholeFleetIn(picture);
  const notRetiredFindings = judge(picture).filter(
    ({ code, subject }) => code === 'NOT_RETIRED' && !run.without.includes(subject),
  );
  if (notRetiredFindings.length > 0)
    throw new Stopped('REFUSED', notRetiredFindings, 'no keys are rotated while a machine waits to be retired:');
  const [firstRoot] = trustedRoots(fleet);
  const isUnregistered = (one: Administered): boolean => one.rootEpoch === 0 && stateOfRoot(one, 0) === 'unregistered';
  if (firstRoot === undefined || !replicas.some(isUnregistered)) return replicas;
  await changePolicy(run, registration(0, firstRoot), () => namesOfReplicasWhere(run, isUnregistered));
  return wholeFleet(run);
}

/** Asks the replicas again, and names those that match. */
async function namesOfReplicasWhere(run: Run, matches: (replica: Administered) => boolean): Promise<string[]> {
  return (await wholeFleet(run)).filter(matches).map(({ name }) => name);
}

/**
 * The highest root epoch that the policy or a replica has as its current one. The policy counts too, since a killed
 * command may have made an edit that no replica follows yet.
 */
async function currentRootEpoch(run: Run, replicas: readonly Administered[]): Promise<number> {
  const inPolicy = (await readPolicy(run))?.roots?.current ?? 0;
  const followed = replicas.map(({ port }) => port.roots.findIndex(({ state }) => state === 'current'));
  const served = replicas.map(({ rootEpoch }) => rootEpoch);
  return Math.max(inPolicy, ...followed, ...served);
}

/** With --activate and no prepared root, the command finishes the last activation. */
async function repeatActivation(run: Run, current: number): Promise<readonly string[]> {
  if (current === 0) throw refused('no root is prepared: run `dstack fleet rotate` first');
  return [...(await activateEpoch(run, current)), 'No later root is prepared.'];
}

/** A root that is registered, held by every replica and backed up, and is not active yet. */
interface PreparedRoot {
  readonly epoch: number;
  readonly picture: Picture;
  /** Since when every replica has published its CA, in milliseconds by their clock. */
  readonly heldSince: number;
  readonly backupAdvice: string;
  readonly tokenKeys: TokenKeys | null;
  /** The findings about applications that would or may lose their keys at the activation. */
  readonly stranded: readonly Finding[];
}

/**
 * Makes or finds the root of this epoch, registers it, gives it to every replica, and backs it up. It also finds the
 * applications that its activation would strand.
 */
async function prepareRoot(run: Run, replicas: readonly Administered[], epoch: number): Promise<PreparedRoot> {
  const root = await nextRoot(run, replicas, epoch);
  const lists = await listsOf(run, epoch);
  await registerWithStays(run, epoch, root, lists);
  await spreadRoots(run, await wholeFleet(run));
  const picture = await withDetails(await demandWorkingFleet(run));
  const wasHeld = replicas.every((one) => stateOfRoot(one, epoch) === 'registered');
  const heldSince = await noteHeld(run.fleet, root, wholeFleetIn(picture), wasHeld);
  const backupAdvice = await ensureBackup(run);
  const tokenKeys = await writeTokenKeys(run, wholeFleetIn(picture)[0]);
  const stranded = judge(picture).filter(
    ({ code }) => code === 'APPLICATIONS_STRANDED' || code === 'APPLICATIONS_UNKNOWN',
  );
  return { epoch, picture, heldSince, backupAdvice, tokenKeys, stranded };
}

/** Returns the root for this epoch, verified: one that a replica holds already, or else a new one. */
async function nextRoot(run: Run, replicas: readonly Administered[], epoch: number): Promise<Root> {
  const { fleet } = run;
  // A replica shows a root as leaked if it holds a later one that was made with --leaked.
  if (replicas.some(({ port }) => port.roots[epoch - 1]?.leaked))
    throw refused(
      `root epoch ${epoch} follows a leak, and a planned rotation would keep applications on the leaked root. Follow docs/guides/after-a-leak.md instead`,
    );
  const existing = existingRoot(fleet, replicas, epoch);
  const measurements = await measurementsOfMakers(run, replicas);
  if (existing === undefined && measurements.length === 0)
    throw stoppedAt('TOO_FEW_REPLICAS', '', [
      'no new root was made, since this command knows no KMS measurement with which to verify one. The measurements of adopted replicas are known only from a policy file.',
      `Add a [[replica]] that is not adopted to ${fleet.path}.`,
    ]);
  const root = existing ?? (await createRoot(run, replicas, epoch));
  if (root === undefined)
    throw refused(
      `no replica has made root epoch ${epoch}: the replica that was asked has answered without that root.`,
      `A replica makes only the root after its current one, and this one may not have reached root epoch ${epoch - 1} yet. Repeat this command when \`dstack fleet status\` shows every replica at root epoch ${epoch - 1}.`,
    );
  await trustRoot(run, epoch, root, measurements);
  return root;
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
async function registerWithStays(run: Run, epoch: number, root: Root, lists: readonly Edit[]): Promise<void> {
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
 * Stops before the activation with the applications that would or may lose their keys. It also tells the operator how
 * to override that, by activating the root in the policy by hand.
 */
export function reportStranded(
  fleet: FleetFile,
  prepared: Omit<PreparedRoot, 'heldSince'>,
  activate: boolean,
): PersonMustAct {
  const { epoch, picture, stranded, backupAdvice, tokenKeys } = prepared;
  // The command makes its checks of token keys and unknown KMSs only when it activates the root itself.
  const unknownKmss = unknownMeasurements(picture).filter((one) => !picture.otherKmss.includes(one));
  const command = `The command that activates it in the policy is \`dstack policy activate-root --root-epoch ${epoch} ${policyOptions(fleet)}\`.`;
  const override = [
    backupAdvice,
    ...publishingAdvice(tokenKeys),
    ...unknownKmss.map(
      (measurement) =>
        `The policy also allows the KMS ${measurement}, which this folder does not know. It stops serving at the activation, unless it has root epoch ${epoch}.`,
    ),
    `To go on all the same, activate root epoch ${epoch} in the policy yourself. Then run \`${ACTIVATE}\`.`,
    'If applications use SPIFFE identities, let two minutes pass before that activation, so that their agents know the new CA.',
    ...(fleet.policy === null ? [] : [command]),
  ];
  // If it is merely unknown which applications are affected, as after the loss of a log, no stay can remove the
  // finding. The override is then the only way forward, so it is reported as a step and not as a note.
  const hasOnlyDoubts = stranded.every(({ code }) => code === 'APPLICATIONS_UNKNOWN');
  const stepCode = activate ? 'ACTIVATE_ROOT' : 'NEXT_COMMAND';
  return new PersonMustAct(...stranded, finding(hasOnlyDoubts ? stepCode : 'NOTE', String(epoch), override, ACTIVATE));
}

/** Says how the token keys of the next root are published, which must precede its activation. */
function publishingAdvice(tokenKeys: TokenKeys | null): string[] {
  if (tokenKeys === null) return [];
  return [
    `If Vault or a cloud verifies this KMS's tokens with a published copy of its keys, publish ${tokenKeys.folder} in place of that copy. Wait until they have fetched the new keys.`,
  ];
}

function askForActivation({ epoch, picture, backupAdvice, tokenKeys }: PreparedRoot): Finding {
  const lines = [`${everyReplica(picture)} holds root epoch ${epoch}, and nothing uses it yet.`, backupAdvice];
  lines.push(...publishingAdvice(tokenKeys), ...allowAdvice(picture.fleet));
  return finding('NEXT_COMMAND', '', [...lines, `Then run \`${ACTIVATE}\`.`], ACTIVATE);
}

/**
 * Makes this root epoch the policy's current one, waits until every replica serves it, and makes a backup. Returns the
 * closing sentences.
 */
async function activateEpoch(run: Run, epoch: number): Promise<readonly string[]> {
  const replicas = await wholeFleet(run);
  await spreadRoots(run, replicas);
  const root = trustedRoots(run.fleet)[epoch];
  if (root === undefined)
    throw refused(`root epoch ${epoch} was not verified here: use the newest copy of this folder`);
  // The operator may acknowledge other KMSs with --without.
  const machines = [...readMachines(run.fleet), ...replicas, ...readMachines(run.fleet, 'retired')];
  const edits = [
    ...allowancesDue(run, epoch),
    activation(epoch, root, [...machines.flatMap(measurementsOf), ...(run.otherKmss ?? [])]),
  ];
  await changePolicy(run, { code: 'ACTIVATE_ROOT', subject: String(epoch), edits }, () =>
    namesOfReplicasWhere(run, ({ rootEpoch }) => rootEpoch !== epoch),
  );
  const picture = await demandWorkingFleet(run);
  const tokenKeys = await writeTokenKeys(run, wholeFleetIn(picture)[0]);
  const backupAdvice = await ensureBackup(run);
  const findings = judge(await withDetails(await observe(run)));
  const lines = [
    `${everyReplica(picture)} serves root epoch ${epoch}. Its certificate is ${currentCaFile(run.fleet)}.`,
    backupAdvice,
    ...linesOf(about(findings, 'applications', 'unchecked', 'note')),
    ...deploymentsUnder(run, epoch),
  ];
  if (tokenKeys?.keys.some(({ state }) => state === 'retired'))
    lines.push(`Repeat this command after one token lifetime, to drop the retired key from ${tokenKeys.folder}.`);
  return lines;
}
