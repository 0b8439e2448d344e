// Brings the root keys to the replicas that lack them.
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.js';
import { saysDeviceNotListed } from '../../client/released-sentences.js';
import { messageChain } from '../../lib/errors/base.js';
import { finishKms } from '../kms/finish.js';
import { callOnboard } from '../kms/onboard-client.js';
import { RECOVER } from './admin-tokens.js';
import { SOUND } from './demand.js';
import { about, Stopped, stoppedAt } from './finding.js';
import { hostOf } from './fleet-schema.js';
import { judge } from './judge.js';
import { showingPolicy } from './judge/policy.js';
import type { Machine } from './machines.js';
import { SLOW_CALL_MS } from './main-port.js';
import { observe } from './picture.js';
import { allowKmsStep, askForPolicyChange } from './policy-steps.js';
import {
  type Administered,
  isAdministered,
  lacksKeys,
  newestHeld,
  onboardUrl,
  type Replica,
  serves,
  type Serving,
} from './replicas.js';
import type { Run } from './run.js';
import { noteSetup } from './saved-logs.js';
import { type Root, rootOf } from './trusted-roots.js';

/** A window that a killed command leaves open ends after this. */
const WINDOW_SECONDS = 120;

/** A failed check of the audit log is no obstacle, since a full log keeps room for the record of a handover. */
function canHandOver({ isReady, port }: Serving): boolean {
  if (port === null) return isReady;
  const { handover, checks } = port.status;
  return handover !== 'off' && checks.every(({ name, status }) => status !== 'failed' || name === 'audit log');
}

/** Sorts the replica with the newest root first. Among equals it prefers a ready one, and then one with an admin port. */
function betterSourceFirst(a: Serving, b: Serving): number {
  return (
    newestHeld(b) - newestHeld(a) ||
    Number(b.isReady) - Number(a.isReady) ||
    Number(b.port !== null) - Number(a.port !== null)
  );
}

/** Chooses the replica that hands the roots over. @throws Stopped with the reasons why none can */
export async function sourceAmong(run: Run, replicas: readonly Replica[]): Promise<Serving> {
  const [source] = replicas.filter(serves).filter(canHandOver).toSorted(betterSourceFirst);
  if (source !== undefined) return source;
  const picture = await observe(run);
  // Advice to run a command would only lead back to this step.
  const faults = about(judge({ ...picture, replicas }), ...SOUND).filter(({ remedy }) => remedy !== 'run');
  throw new Stopped('REFUSED', faults, 'no replica is ready to hand the root keys over:');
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
    else await withWindow(run, source, () => callOnboard(url, Onboard.method.onboard, request));
  } catch (error) {
    // The machine refuses this call while that of a killed command still runs, and may have got its keys by that one.
    if ((await rootInSetupOf(machine)) === null) throw await explainMissingKeys(run, machine, source, error);
  }
}

async function explainMissingKeys(
  run: Run,
  machine: Machine,
  source: Serving | null,
  error: unknown,
): Promise<Stopped> {
  const cause = `${machine.name} got no keys: ${messageChain(error)}`;
  if (saysDeviceNotListed(cause)) return stoppedAt('STEP_FAILED', machine.name, cause);
  if (await isPolicyInForce(run)) return stoppedAt('STEP_FAILED', machine.name, [cause, adviceIfPolicyAllows(source)]);
  const step = await askForPolicyChange(run, allowKmsStep(machine));
  return new Stopped('REFUSED', [step], cause, 'The policy must be reachable, and must allow this machine.');
}

/** True if the workstation's policy was compared with the replicas', and nothing is wrong with either. */
async function isPolicyInForce(run: Run): Promise<boolean> {
  const picture = await observe(run);
  const isCompared = picture.files.length > 0 && showingPolicy(picture).length > 0;
  return isCompared && about(judge(picture), 'policy in force', 'policy').length === 0;
}

function adviceIfPolicyAllows(source: Serving | null): string {
  return source?.port === null
    ? `The policy allows it. If ${source.name} hands keys over only in a handover window, the commands need its admin address and its admin token to open one. ${RECOVER}.`
    : 'The policy in force lists its computed measurement, so check that the machine was deployed as [machine] says.';
}

export async function finishSetup({ say }: Run, machine: Machine): Promise<void> {
  say(`Ending the setup of ${machine.name}.`);
  await finishKms(onboardUrl(machine).origin);
  await noteSetup(machine);
}

/** Takes a step that fetches keys from this replica. If the replica needs a handover window, one is open for that step. */
async function withWindow({ say }: Run, { name, port }: Serving, step: () => Promise<unknown>): Promise<void> {
  if (port?.status.handover !== 'window') {
    await step();
    return;
  }
  say(`Opening the handover window of ${name} for one call.`);
  await port.call(Admin.method.setHandoverWindow, { seconds: WINDOW_SECONDS });
  await step().finally(() => port.call(Admin.method.setHandoverWindow, { seconds: 0 }));
}

export async function closeWindows({ say }: Run, replicas: readonly Replica[]): Promise<void> {
  for (const { name, port } of replicas.filter(isAdministered)) {
    if (port.status.handoverSecondsLeft === 0) continue;
    say(`Closing the handover window of ${name}.`);
    await port.call(Admin.method.setHandoverWindow, { seconds: 0 });
  }
}

/** Joins the machines that wait for keys, and has the others fetch the roots that they lack. */
export async function spreadRoots(run: Run, replicas: readonly Replica[], sources = replicas): Promise<void> {
  await closeWindows(run, sources);
  const newest = Math.max(...sources.filter(serves).map(newestHeld));
  // The joins come first, since a new machine may replace one that can store no further root.
  for (const replica of replicas) if (lacksKeys(replica) && !replica.isAdopted) await join(run, replica, sources);
  for (const replica of replicas.filter(isAdministered)) {
    if (newestHeld(replica) >= newest) continue;
    const source = await sourceAmong(run, sources);
    await withWindow(run, source, () => fetchRoots(run, replica, source, newest));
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
      `Correct that, and repeat this command. If you cannot, add --without ${name}, or replace it in ${fleet.path}.`,
    ]);
  });
}

async function join(run: Run, machine: Machine, sources: readonly Replica[]): Promise<void> {
  if ((await rootInSetupOf(machine)) === null) {
    const source = await sourceAmong(run, sources);
    run.say(`Joining ${machine.name} to ${source.name}.`);
    await provision(run, machine, source);
  }
  await finishSetup(run, machine);
}
