// The root after a leak is made by a join. So a machine from before the leak must have the keys, or get them from a backup.
import { leakedTokenHash } from './admin-tokens.js';
import { finding, PersonMustAct } from './finding.js';
import { restoreTo } from './judge/machines.js';
import { type Leak, leakFile } from './leak-file.js';
import { describeMachine, readMachines } from './machines.js';
import { deployment, listOnce } from './new-machines.js';
import { isListed, lacksKeys, lookAt, type NotServing, serves } from './replicas.js';
import { keepJson, refused, type Run } from './run.js';
import { trustedRoots } from './trusted-roots.js';

/**
 * A new machine cannot take the backup: its handover window opens only for the new token, which the thief must not see.
 * @throws PersonMustAct unless an old machine serves
 */
export async function demandOldMachine(run: Run, leak: Leak): Promise<void> {
  const old = await lookAt(run, 'leaving');
  if (old.some(serves)) return;
  const absent = old.filter((one): one is NotServing => !serves(one));
  const mayBeLost = (one: NotServing): boolean => one.state === 'down' || lacksKeys(one);
  // A stand-in answers at the address of a lost machine.
  const doubts = absent
    .filter(({ url }) => !absent.some((one) => one.url === url && mayBeLost(one)))
    .map(({ code, name, why }) => finding(code, name, `${name}: ${why}. Mend that, or add --without ${name}.`));
  if (doubts.length > 0) throw new PersonMustAct(...doubts);
  const pinned = absent.filter((one) => mayBeLost(one) && one.expectedRoot !== null);
  const [target] = [...pinned.filter(lacksKeys), ...pinned];
  if (target === undefined) return describeStandIn(run, leak).then(() => demandOldMachine(run, leak));
  await listOnce(run, target);
  const cause =
    'The new root is made from the keys of an old machine, and none serves. Start one that has them. If all are lost';
  throw new PersonMustAct(...(lacksKeys(target) ? [] : deployment(run.fleet, target)), restoreTo(target, cause));
}

/** A restore needs a pin, which the first machine and adopted ones lack. The stand-in leaves with the old machines. */
async function describeStandIn({ fleet, without, say }: Run, leak: Leak): Promise<void> {
  const machines = readMachines(fleet);
  const [lost] = machines.filter((one) => !isListed(fleet, one) && one.admin !== null);
  const [entry] = fleet.replicas;
  const name = `${lost?.name}-restored`;
  if (lost === undefined || entry === undefined || without.includes(name) || machines.some((one) => one.name === name))
    throw refused(
      'the new root is made from the keys of an old machine: start one, or restore a backup to one by hand',
    );
  say(`Describing ${name}, which can take a backup at the addresses of ${lost.name}.`);
  await keepJson(leakFile(fleet), { ...leak, machines: [...leak.machines, name] });
  await describeMachine(
    fleet,
    { ...entry, name, url: lost.url, admin: lost.admin },
    {
      tokenHash: await leakedTokenHash(fleet, leak.rootEpoch - 1),
      expectedRoot: trustedRoots(fleet)[leak.rootEpoch - 1]?.k256_pubkey ?? null,
      peers: [],
    },
  );
}
