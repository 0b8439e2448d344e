// Brings the root keys to the replicas that lack them. A replica may hand its keys over only in a handover window,
// which the commands open through its admin port.
import { Admin } from '../../../../gen/dstack/kms/v1/admin_pb.ts';
import { Onboard } from '../../../../gen/dstack/kms/v1/onboard_pb.ts';
import { saysDeviceNotListed } from '../../../client/upstream-sentences.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { finishKms } from '../../kms/finish.ts';
import { callOnboard } from '../../kms/onboard-client.ts';
import { RECOVER } from './admin-tokens.ts';
import { WORKING_FLEET_FACTS } from '../state/demand.ts';
import { about, Stopped, stoppedAt } from '../finding.ts';
import { hostOf } from '../../shared/fleet-file/fleet-schema.ts';
import type { Machine } from '../folder/machines.ts';
import type { Root } from '../../shared/fleet-folder/roots.ts';
import { judge } from '../judge/judge.ts';
import { replicasShowingPolicy } from '../judge/policy.ts';
import { SLOW_CALL_MS } from '../state/main-port.ts';
import { observe, type Picture } from '../state/picture.ts';
import { askForPolicyChange } from '../policy/change-policy.ts';
import {
  type Administered,
  answersOnAdminPort,
  isInFleetFile,
  newestHeldRootEpoch,
  onboardUrl,
  type Replica,
  serves,
  type Serving,
} from '../state/replicas.ts';
import { allowance } from './allowance.ts';
import type { Run } from '../run.ts';
import { noteSetup } from '../logs/saved-logs.ts';
import { rootOf } from '../state/trusted-roots.ts';

/** A window that a killed command leaves open ends after this. */
const WINDOW_SECONDS = 120;

/**
 * True if the replica's handover is not turned off, and none of its checks has failed. A failed check of the audit log
 * is no obstacle, since a full log keeps room for the record of a handover. Without an admin port, only its readiness
 * is known.
 */
export function canHandOver({ isReady, port }: Serving): boolean {
  if (port === null) return isReady;
  const { handover, checks } = port.status;
  return handover !== 'off' && checks.every(({ name, status }) => status !== 'failed' || name === 'audit log');
}

/** Sorts the replica with the newest root first. Among equals it prefers a ready one, and then one with an admin port. */
function betterSourceFirst(a: Serving, b: Serving): number {
  return (
    newestHeldRootEpoch(b) - newestHeldRootEpoch(a) ||
    Number(b.isReady) - Number(a.isReady) ||
    Number(b.port !== null) - Number(a.port !== null)
  );
}

/** Chooses the replica that hands the roots over. @throws Stopped with the reasons why none can */
export async function sourceAmong(run: Run, replicas: readonly Replica[]): Promise<Serving> {
  const [source] = replicas.filter(serves).filter(canHandOver).toSorted(betterSourceFirst);
  if (source !== undefined) return source;
  throw noSourceAmong(await observe(run), replicas);
}

/** Gives the reasons why none of these replicas can hand the roots over. */
export function noSourceAmong(picture: Picture, replicas: readonly Replica[]): Stopped {
  // A finding whose remedy is to run a command is left out, since that command would only lead back to this step.
  const faults = about(judge({ ...picture, replicas }), ...WORKING_FLEET_FACTS).filter(
    ({ remedy }) => remedy !== 'run',
  );
  const turnedOff = replicas
    .filter(answersOnAdminPort)
    .filter(({ port }) => port.status.handover === 'off')
    .map(
      ({ name }) =>
        `${name}: its configuration turns the handover off. Do not restart it before you have read "If handover is off" in docs/reference/kms-by-hand.md`,
    );
  return new Stopped('REFUSED', faults, 'no replica is ready to hand the root keys over:', ...turnedOff);
}

/** The root that a machine in its setup has made or received; null until then. */
export async function rootInSetupOf(machine: Machine): Promise<Root | null> {
  const setup = await callOnboard(onboardUrl(machine), Onboard.method.getSetupStatus, {});
  return setup.provisioned ? rootOf(setup) : null;
}

/**
 * Gets a machine its keys: it joins the source, or makes the first root if there is no source.
 * @param afterLeak true if it must also create the root that follows a leak
 */
export async function provision(run: Run, machine: Machine, source: Serving | null, afterLeak = false): Promise<void> {
  const url = onboardUrl(machine);
  const domain = hostOf(machine.url);
  const request = { domain, sourceUrl: source?.url ?? '', rotate: afterLeak, leaked: afterLeak };
  try {
    if (source === null) await callOnboard(url, Onboard.method.bootstrap, { domain });
    else await withHandoverWindow(run, source, () => callOnboard(url, Onboard.method.onboard, request));
  } catch (error) {
    // The failure does not count if the machine has keys by now. The same call of an earlier, killed command may still
    // have been running, and the machine refuses a second one meanwhile.
    if ((await rootInSetupOf(machine)) === null) throw await explainMissingKeys(run, machine, source, error);
  }
}

/**
 * Makes the error for a machine that got no keys, with advice on the likely cause. Unless the policy in force is known
 * to be right, the operator is asked to put one in force that allows the machine.
 */
async function explainMissingKeys(
  run: Run,
  machine: Machine,
  source: Serving | null,
  error: unknown,
): Promise<Stopped> {
  const cause = `${machine.name} got no keys: ${messageChain(error)}`;
  if (saysDeviceNotListed(cause)) return stoppedAt('STEP_FAILED', machine.name, cause);
  if (await isPolicyInForce(run))
    return stoppedAt('STEP_FAILED', machine.name, [cause, adviceIfPolicyAllows(run, source)]);
  const step = await askForPolicyChange(run, allowance(run.fleet, [machine]));
  return new Stopped('REFUSED', [step], cause, 'The policy must be reachable, and must allow this machine.');
}

/** True if the workstation's policy was compared with the replicas', and nothing is wrong with either. */
async function isPolicyInForce(run: Run): Promise<boolean> {
  const picture = await observe(run);
  const isCompared = picture.store !== null && replicasShowingPolicy(picture).length > 0;
  return isCompared && about(judge(picture), 'policy in force', 'policy').length === 0;
}

/**
 * Names the likely reason why a machine got no keys although the policy allows it. If the source has no admin port, the
 * commands could not open its handover window. Otherwise only the error of the join can tell.
 */
function adviceIfPolicyAllows({ fleet }: Run, source: Serving | null): string {
  if (source?.port !== null)
    return 'The policy in force lists the computed measurement of this machine. Look the error above up under "If the join fails" in docs/reference/kms-by-hand.md.';
  // Only an adopted machine that fleet.toml still lists can be given an admin address.
  const where =
    source.isAdopted && isInFleetFile(fleet, source)
      ? ` Write that address as admin in the [[replica]] of ${source.name} in ${fleet.path}, set DSTACK_KMS_ADMIN_TOKEN to that token, and repeat this command.`
      : '';
  return `The policy allows this machine. If ${source.name} hands keys over only in a handover window, the commands need its admin address and its admin token to open one.${where} ${RECOVER}.`;
}

/** Tells a machine that has its keys to end Onboard and serve as a KMS, and records that in its folder. */
export async function finishSetup({ say }: Run, machine: Machine): Promise<void> {
  say(`Ending the setup of ${machine.name}.`);
  await finishKms(onboardUrl(machine).origin);
  await noteSetup(machine);
}

/** Takes a step that fetches keys from this replica. If the replica needs a handover window, one is open for that step. */
async function withHandoverWindow({ say }: Run, { name, port }: Serving, step: () => Promise<unknown>): Promise<void> {
  if (port?.status.handover !== 'window') {
    await step();
    return;
  }
  say(`Opening the handover window of ${name} for one call.`);
  await port.call(Admin.method.setHandoverWindow, { seconds: WINDOW_SECONDS });
  await step().finally(() => port.call(Admin.method.setHandoverWindow, { seconds: 0 }));
}

export async function closeHandoverWindows({ say }: Run, replicas: readonly Replica[]): Promise<void> {
  for (const { name, port } of replicas.filter(answersOnAdminPort)) {
    if (port.status.handoverSecondsLeft === 0) continue;
    say(`Closing the handover window of ${name}.`);
    await port.call(Admin.method.setHandoverWindow, { seconds: 0 });
  }
}

/** The replicas that lack a root which one of these sources holds. */
export function lackingRoots(replicas: readonly Replica[], sources: readonly Replica[]): Administered[] {
  const newest = Math.max(...sources.filter(serves).map(newestHeldRootEpoch));
  return replicas.filter(answersOnAdminPort).filter((one) => newestHeldRootEpoch(one) < newest);
}

/** Has each of these replicas fetch the roots that it lacks. It first closes any window that an earlier command has left open. */
export async function spreadRoots(run: Run, replicas: readonly Replica[], sources = replicas): Promise<void> {
  await closeHandoverWindows(run, sources);
  for (const replica of lackingRoots(replicas, sources)) {
    const source = await sourceAmong(run, sources);
    await withHandoverWindow(run, source, () => fetchRoots(run, replica, source, newestHeldRootEpoch(source)));
  }
}

async function fetchRoots(
  { fleet, say }: Run,
  { name, port }: Administered,
  source: Serving,
  epoch: number,
): Promise<void> {
  say(`Fetching root epoch ${epoch} from ${source.name} to ${name}.`);
  await port.call(Admin.method.fetchRootEpochs, { sourceUrl: source.url }, SLOW_CALL_MS).catch((error: unknown) => {
    throw stoppedAt('ROOT_NOT_FETCHED', name, [
      `${name} did not get root epoch ${epoch}: ${messageChain(error)}`,
      `Correct that, and repeat this command. If you cannot, add --without ${name}, or replace ${name} in ${fleet.path}.`,
    ]);
  });
}

/** Gets a new machine the root keys from one of the sources, unless an earlier run has done so, and ends its setup. */
export async function join(run: Run, machine: Machine, sources: readonly Replica[]): Promise<void> {
  if ((await rootInSetupOf(machine)) === null) {
    const source = await sourceAmong(run, sources);
    run.say(`Joining ${machine.name} to ${source.name}.`);
    await provision(run, machine, source);
  }
  await finishSetup(run, machine);
}
