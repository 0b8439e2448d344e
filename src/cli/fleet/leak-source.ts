// The root after a leak is made by a join. So a machine from before the leak must have the keys, or get them from a backup.
import { leakedTokenHash } from './admin-tokens.js';
import { finding, type Finding, PersonMustAct } from './finding.js';
import type { FleetFile } from './fleet-file.js';
import { restoreAdvice } from './judge/machines.js';
import { type Leak, leakFile } from './leak-file.js';
import { lookAt } from './look.js';
import { describeMachine, readMachines } from './machines.js';
import { deploymentAdvice, listOnce } from './new-machines.js';
import { isListed, lacksKeys, type NotServing, serves } from './replicas.js';
import { keepJson, refused, type Run } from './run.js';
import { trustedRoots } from './trusted-roots.js';

/**
 * Checks that an old machine serves. If none does, it asks the operator to start one, or to restore a backup to one. A new
 * machine cannot take that backup: its handover window opens only for the new admin token, which the thief must not see.
 * @throws PersonMustAct
 */
export async function demandOldMachine(run: Run, leak: Leak): Promise<void> {
  const old = await lookAt(run, 'leaving');
  if (old.some(serves)) return;
  const absent = old.filter((one): one is NotServing => !serves(one));
  const lost = absent.filter((one) => one.state === 'down' || lacksKeys(one));
  // A stand-in answers at the address of a lost machine, which makes that machine look unusable.
  const unusable = absent.filter(({ url }) => !lost.some((one) => one.url === url));
  if (unusable.length > 0) throw new PersonMustAct(...unusable.map(unusableFinding));
  // Only a machine that pins a root can take a backup. One that runs already is preferred.
  const restorable = lost.filter(({ expectedRoot }) => expectedRoot !== null);
  const target = restorable.find(lacksKeys) ?? restorable[0];
  if (target === undefined) {
    await describeStandIn(run, leak);
    return demandOldMachine(run, leak);
  }
  await listOnce(run, target);
  throw askForRestore(run.fleet, target);
}

function unusableFinding({ code, name, why }: NotServing): Finding {
  return finding(code, name, `${name}: ${why}. Correct that, or add --without ${name}.`);
}

function askForRestore(fleet: FleetFile, target: NotServing): PersonMustAct {
  const deploy = lacksKeys(target) ? [] : deploymentAdvice(fleet, target);
  const cause =
    'The new root is made from the keys of an old machine, and none serves. Start one that has them. If all are lost';
  return new PersonMustAct(...deploy, restoreAdvice(target, cause));
}

/**
 * Describes a machine that can take a backup at the addresses of a lost one. A restore needs a pinned root, which the first
 * machine and adopted ones lack. This stand-in is retired with the old machines.
 */
async function describeStandIn({ fleet, without, say }: Run, leak: Leak): Promise<void> {
  const machines = readMachines(fleet);
  const lost = machines.find((one) => !isListed(fleet, one) && one.admin !== null);
  const [template] = fleet.replicas;
  const name = `${lost?.name}-restored`;
  const wasTried = without.includes(name) || machines.some((one) => one.name === name);
  if (lost === undefined || template === undefined || wasTried)
    throw refused(
      'the new root is made from the keys of an old machine, and none serves. Start one, or restore a backup to one by hand',
    );
  say(`Describing ${name}, which can take a backup at the addresses of ${lost.name}.`);
  await keepJson(leakFile(fleet), { ...leak, machines: [...leak.machines, name] });
  const leakedEpoch = leak.rootEpoch - 1;
  const tokenHash = await leakedTokenHash(fleet, leakedEpoch);
  const expectedRoot = trustedRoots(fleet)[leakedEpoch]?.k256_pubkey ?? null;
  const entry = { ...template, name, url: lost.url, admin: lost.admin };
  await describeMachine(fleet, entry, { tokenHash, expectedRoot, peers: [] });
}
