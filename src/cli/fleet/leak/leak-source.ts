// A new machine makes the root after a leak while it joins an old machine, which is one from before the leak. So an old
// machine must have the keys, or get them from a backup.
import { leakedTokenHash } from '../machines/admin-tokens.ts';
import { finding, type Finding, PersonMustAct } from '../finding.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { hasMark, readMachines } from '../folder/machines.ts';
import { type Leak, saveLeak } from '../../shared/fleet-folder/records.ts';
import { trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { restoreAdvice } from '../judge/machines.ts';
import { lookAt } from '../state/look.ts';
import { describeMachine, measurementsOf } from '../machines/machines.ts';
import { changePolicy, readPolicy } from '../policy/change-policy.ts';
import { measurementsInForce } from '../policy/policy.ts';
import { allowance, noLongerAllowed } from '../machines/allowance.ts';
import { deploymentAdvice } from '../machines/host.ts';
import { isInFleetFile, lacksKeys, type NotServing, serves } from '../state/replicas.ts';
import { openLeak } from './open-leak.ts';
import { refused, type Run } from '../run.ts';

/**
 * Checks that an old machine serves. If none does, it asks the operator to start one, or to restore a backup to one. A new
 * machine cannot take that backup: its handover window opens only for the new admin token, which the thief must not see.
 * @throws PersonMustAct
 */
export async function demandOldMachine(run: Run): Promise<void> {
  const old = await lookAt(run, 'leaving');
  if (old.some(serves)) return;
  demandStandInPossible(run.fleet, 'the new root is not made');
  const notServing = old.filter((one): one is NotServing => !serves(one));
  const lost = notServing.filter((one) => one.state === 'down' || lacksKeys(one));
  // `describeStandIn` may have put another machine at the address of a lost one. One of the two then looks unusable,
  // which is no fault, so a machine that shares its address with a lost one is not reported.
  const unusable = notServing.filter(({ url }) => !lost.some((one) => one.url === url));
  if (unusable.length > 0) throw new PersonMustAct(...unusable.map(unusableFinding));
  // Only a machine that pins a root can take a backup. One that runs already is preferred.
  const restorable = lost.filter(({ expectedRoot }) => expectedRoot !== null);
  const target = restorable.find(lacksKeys) ?? restorable[0];
  if (target === undefined) {
    await describeStandIn(run, openLeak(run.fleet));
    return demandOldMachine(run);
  }
  await allowOnce(run, target);
  throw askForRestore(run.fleet, target);
}

/** On Google Cloud, only `apply` brings up a machine that can take a backup. @throws CommandError REFUSED */
export function demandStandInPossible({ gcp }: FleetFile, heading: string): void {
  if (gcp === null) return;
  throw refused(
    `${heading}, since the new root is made from the keys of an old machine, and none serves. Start one. If all are lost, see "A leak after the loss of every replica" in docs/guides/disaster-recovery.md`,
  );
}

/** A machine that has left the policy may have been revoked, so only a person may put it back. */
async function allowOnce(run: Run, machine: NotServing): Promise<void> {
  if (!hasMark(machine, 'listed')) return changePolicy(run, allowance(run.fleet, [machine]));
  const view = await readPolicy(run);
  if (view?.kmss && !measurementsOf(machine).every((one) => measurementsInForce(view).includes(one)))
    throw noLongerAllowed(run.fleet, machine);
}

function unusableFinding({ code, name, why }: NotServing): Finding {
  return finding(code, name, `${name}: ${why}. Correct that, or add --without ${name}.`);
}

/** Asks the operator to restore a backup to this old machine, and first to deploy or start it if it is down. */
function askForRestore(fleet: FleetFile, target: NotServing): PersonMustAct {
  const deploy = lacksKeys(target) ? [] : [deploymentAdvice(fleet, target)];
  const cause =
    'The new root is made from the keys of an old machine, and none serves. Start one that has them. If all are lost';
  return new PersonMustAct(...deploy, restoreAdvice(target, cause));
}

/**
 * Writes the files of a stand-in: a machine that can take a backup at the addresses of a lost one. A restore needs a
 * pinned root, which the fleet's first machine and adopted ones lack. The stand-in never gets the new admin token, and
 * is retired with the old machines.
 */
async function describeStandIn({ fleet, without, say }: Run, leak: Leak): Promise<void> {
  const machines = readMachines(fleet);
  const lost = machines.find((one) => !isInFleetFile(fleet, one) && one.admin !== null);
  const [template] = fleet.replicas;
  const name = `${lost?.name}-restored`;
  const wasTried = without.includes(name) || machines.some((one) => one.name === name);
  if (lost === undefined || template === undefined || wasTried)
    throw refused(
      'the new root is made from the keys of an old machine, and none serves. Start one, or restore a backup to one by hand: see "Restore a backup" in docs/guides/disaster-recovery.md',
    );
  say(
    `Writing the deployment files of ${name}, a machine that takes the addresses of ${lost.name}, so that a backup of the old root keys can be restored to it.`,
  );
  await saveLeak(fleet, { ...leak, machines: [...leak.machines, name] });
  const leakedEpoch = leak.rootEpoch - 1;
  const tokenHash = await leakedTokenHash(fleet, leakedEpoch);
  const expectedRoot = trustedRoots(fleet)[leakedEpoch]?.k256_pubkey ?? null;
  const entry = { ...template, name, url: lost.url, admin: lost.admin };
  await describeMachine(fleet, entry, { tokenHash, expectedRoot, peers: [] });
}
