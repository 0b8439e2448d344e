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
import { listing, missingStep } from './policy-steps.js';
import { isAdministered, lacksKeys, newestHeld, onboardUrl, type Replica, serves, type Serving } from './replicas.js';
import type { Run } from './run.js';
import { noteSetup } from './saved-logs.js';
import { type Root, rootOf } from './trusted-roots.js';

/** A window that a killed command leaves open ends after this. */
const WINDOW_SECONDS = 120;

/** A full audit log has room of its own for the record of a handover. */
function canHandOver({ isReady, port }: Serving): boolean {
  if (port === null) return isReady;
  const { handover, checks } = port.status;
  return handover !== 'off' && checks.every(({ name, status }) => status !== 'failed' || name === 'audit log');
}

/** @throws Stopped with the reasons why none can hand the roots over */
export async function sourceAmong(run: Run, replicas: readonly Replica[]): Promise<Serving> {
  const rank = (one: Serving): number => 4 * newestHeld(one) + 2 * Number(one.isReady) + Number(one.port !== null);
  const able = replicas.filter(serves).filter(canHandOver);
  const [source] = able.toSorted((a, b) => rank(b) - rank(a));
  if (source !== undefined) return source;
  const picture = await observe(run);
  const faults = about(judge({ ...picture, replicas }), ...SOUND).filter(({ remedy }) => remedy !== 'run');
  throw new Stopped('REFUSED', faults, 'no replica is ready to hand the root keys over:');
}

/** The root that a machine in its setup has made or received; null until then. */
export async function setupOf(machine: Machine): Promise<Root | null> {
  const setup = await callOnboard(onboardUrl(machine), Onboard.method.getSetupStatus, {});
  return setup.provisioned ? rootOf(setup) : null;
}

/**
 * Has a machine make the first root, or join a source. The call of a killed command may still be running, and then this
 * one is refused.
 */
export async function provision(run: Run, machine: Machine, source: Serving | null, afterLeak = false): Promise<void> {
  const [url, domain] = [onboardUrl(machine), hostOf(machine.url)];
  const request = { domain, sourceUrl: source?.url ?? '', rotate: afterLeak, leaked: afterLeak };
  try {
    if (source === null) await callOnboard(url, Onboard.method.bootstrap, { domain });
    else await withWindow(run, source, () => callOnboard(url, Onboard.method.onboard, request));
  } catch (error) {
    if ((await setupOf(machine)) !== null) return;
    const cause = `${machine.name} got no keys: ${messageChain(error)}`;
    if (saysDeviceNotListed(cause)) throw stoppedAt('STEP_FAILED', machine.name, cause);
    if (await isPolicyInForce(run)) throw stoppedAt('STEP_FAILED', machine.name, [cause, adviceBesidePolicy(source)]);
    throw new Stopped(
      'REFUSED',
      [await missingStep(run, listing(machine))],
      cause,
      'The policy must be reachable, and allow it.',
    );
  }
}

async function isPolicyInForce(run: Run): Promise<boolean> {
  const picture = await observe(run);
  const isCompared = picture.files.length > 0 && showingPolicy(picture).length > 0;
  return isCompared && about(judge(picture), 'policy in force', 'policy').length === 0;
}

function adviceBesidePolicy(source: Serving | null): string {
  return source?.port === null
    ? `The policy allows it. If ${source.name} hands keys over only in a window, that takes its admin address and its token. ${RECOVER}.`
    : 'The policy in force lists its computed measurement, so check that the machine was deployed as [machine] says.';
}

export async function finish({ say }: Run, machine: Machine): Promise<void> {
  say(`Ending the setup of ${machine.name}.`);
  await finishKms(onboardUrl(machine).origin);
  await noteSetup(machine);
}

async function withWindow({ say }: Run, { name, port }: Serving, step: () => Promise<unknown>): Promise<void> {
  if (port?.status.handover !== 'window') return void (await step());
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
  for (const replica of replicas) {
    if (!isAdministered(replica) || newestHeld(replica) >= newest) continue;
    const source = await sourceAmong(run, sources);
    await withWindow(run, source, () => {
      run.say(`Fetching root epoch ${newest} from ${source.name} to ${replica.name}.`);
      return replica.port
        .call(Admin.method.fetchRootEpochs, { sourceUrl: source.url }, SLOW_CALL_MS)
        .catch((error: unknown) => {
          const text = [
            `${replica.name} did not get root epoch ${newest}: ${messageChain(error)}`,
            `Mend that, or go on with --without ${replica.name}, or replace it in ${run.fleet.path}.`,
          ];
          throw stoppedAt('ROOT_NOT_FETCHED', replica.name, text);
        });
    });
  }
}

async function join(run: Run, machine: Machine, sources: readonly Replica[]): Promise<void> {
  if ((await setupOf(machine)) === null) {
    const source = await sourceAmong(run, sources);
    run.say(`Joining ${machine.name} to ${source.name}.`);
    await provision(run, machine, source);
  }
  await finish(run, machine);
}
