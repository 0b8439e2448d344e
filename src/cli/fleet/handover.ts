// Brings the root keys to the replicas that lack them.
import { z } from 'zod';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.js';
import { byName } from './by-name.js';
import { sentJson } from '../kms/prpc-messages.js';
import { messageChain } from '../../lib/errors/base.js';
import { finishKms } from '../kms/finish.js';
import { callOnboard } from '../kms/onboard-client.js';
import type { Machine } from './machines.js';
import { assertNotBehind } from './policy-in-force.js';
import { instructions, isOnChain, listing } from './policy-steps.js';
import { callForRoots, fieldsOf, isAdministered, onboardUrl, type Replica, serves, type Serving } from './replicas.js';
import { refused, type Run } from './run.js';
import { rootSchema } from './trusted-roots.js';
import { hostOf } from './fleet-schema.js';

/** A window that a killed command leaves open ends after this. */
const WINDOW_SECONDS = 120;
const REGISTERED = new Set(['retired', 'current', 'registered']);
const setupSchema = rootSchema.extend({ provisioned: z.boolean() });

/** The newest registered root that a replica holds. */
export function newestHeld({ port, rootEpoch }: Serving): number {
  return Math.max(rootEpoch, port?.roots.epochs.findLastIndex(({ state }) => REGISTERED.has(state)) ?? 0);
}

/** A full audit log has room of its own for the record of a handover. */
function canHandOver({ isReady, port }: Serving): boolean {
  if (port === null) return isReady;
  const { handover, checks } = port.status;
  return handover !== 'off' && checks.every(({ name, status }) => status !== 'failed' || name === 'audit log');
}

/** @throws CommandError REFUSED */
export function sourceAmong(replicas: readonly Replica[]): Serving {
  const rank = (one: Serving): number => 4 * newestHeld(one) + 2 * Number(one.isReady) + Number(one.port !== null);
  const able = replicas.filter(serves).filter(canHandOver);
  const [source] = able.toSorted((a, b) => rank(b) - rank(a));
  if (source !== undefined) return source;
  throw refused(
    'no replica is ready to hand the root keys over: see `dstack fleet status`. If all are lost, restore a backup as docs/guides/disaster-recovery.md says for a fleet',
  );
}

export async function setupOf(machine: Machine): Promise<z.infer<typeof setupSchema>> {
  return fieldsOf(
    setupSchema,
    sentJson(await callOnboard(onboardUrl(machine), Onboard.method.getSetupStatus)),
    machine,
  );
}

/** Calls Bootstrap or Onboard. The call of a killed command may still be running, and then this one is refused. */
export async function provision(run: Run, machine: Machine, method: string, message: object): Promise<void> {
  const { fleet } = run;
  try {
    await byName(Onboard, (rpc, request) => callOnboard(onboardUrl(machine), rpc, request), method, {
      domain: hostOf(machine.url),
      ...message,
    });
  } catch (error) {
    if ((await setupOf(machine)).provisioned) return;
    // The advice below leads to a copy of the policy file.
    if (fleet.policyFiles.length > 0) await assertNotBehind(run);
    throw refused(
      `${machine.name} got no keys: ${messageChain(error)}`,
      `The policy must be reachable, and ${listing(machine).order}.`,
      ...(isOnChain(fleet) ? instructions(fleet, listing(machine)) : []),
    );
  }
}

export async function finish({ say }: Run, machine: Machine): Promise<void> {
  say(`Ending the setup of ${machine.name}.`);
  await finishKms(onboardUrl(machine).origin);
}

export async function withWindow({ say }: Run, { name, port }: Serving, step: () => Promise<unknown>): Promise<void> {
  if (port?.status.handover !== 'window') return void (await step());
  say(`Opening the handover window of ${name} for one call.`);
  await port.call(Admin.method.setHandoverWindow, { seconds: WINDOW_SECONDS });
  await step().finally(() => port.call(Admin.method.setHandoverWindow, { seconds: 0 }));
}

export async function closeWindows({ say }: Run, replicas: readonly Replica[]): Promise<void> {
  for (const { name, port } of replicas.filter(isAdministered)) {
    if (port.status.handover_seconds_left === 0) continue;
    say(`Closing the handover window of ${name}.`);
    await port.call(Admin.method.setHandoverWindow, { seconds: 0 });
  }
}

/** Joins the machines that wait for keys, and has the others fetch the roots that they lack. */
export async function spreadRoots(run: Run, replicas: readonly Replica[], sources = replicas): Promise<void> {
  await closeWindows(run, sources);
  const newest = Math.max(...sources.filter(serves).map(newestHeld));
  // The joins come first, since a new machine may replace one that can store no further root.
  for (const replica of replicas)
    if (replica.state === 'onboarding' && !replica.isAdopted) await join(run, replica, sources);
  for (const replica of replicas) {
    if (!isAdministered(replica) || newestHeld(replica) >= newest) continue;
    const source = sourceAmong(sources);
    await withWindow(run, source, () => {
      run.say(`Fetching root epoch ${newest} from ${source.name} to ${replica.name}.`);
      return callForRoots(replica, replica.port.call, 'FetchRootEpochs', { source_url: source.url }).catch(
        (error: unknown) => {
          throw refused(
            `${replica.name} did not get root epoch ${newest}: ${messageChain(error)}`,
            `Mend that, or go on with --without ${replica.name}, or replace it in ${run.fleet.path}.`,
          );
        },
      );
    });
  }
}

async function join(run: Run, machine: Machine, sources: readonly Replica[]): Promise<void> {
  if (!(await setupOf(machine)).provisioned) {
    const source = sourceAmong(sources);
    await withWindow(run, source, () => {
      run.say(`Joining ${machine.name} to ${source.name}.`);
      return provision(run, machine, 'Onboard', { source_url: source.url });
    });
  }
  await finish(run, machine);
}
