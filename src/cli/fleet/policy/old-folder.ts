// An old copy of a fleet's folder lacks the newest machines, which the policy has.
import { finding, POLICY, Stopped } from '../finding.ts';
import { readMachines } from '../folder/machines.ts';
import { unknownKmsFinding } from '../judge/policy.ts';
import { measurementsOf } from '../machines/machines.ts';
import type { Run } from '../run.ts';
import type { Replica } from '../state/replicas.ts';
import { isOnChain } from './by-hand.ts';
import { readPolicy } from './change-policy.ts';
import { measurementsIn, type PolicyView } from './policy.ts';

/** @throws Stopped if the policy allows a KMS that neither the folder nor --without names */
function demandKnown({ fleet, acknowledged = [] }: Run, replicas: readonly Replica[], view: PolicyView | null): void {
  const known = [...readMachines(fleet), ...readMachines(fleet, 'retired'), ...replicas].flatMap(measurementsOf);
  const unknown = new Set(measurementsIn(view)).difference(new Set([...known, ...acknowledged]));
  const findings = [...unknown].map((one) => unknownKmsFinding(fleet, one));
  if (findings.length > 0) throw new Stopped('REFUSED', findings, 'this folder may be an old copy:');
}

/** For a contract, which shows its KMSs only to a search. The judge finds those of a store in every picture. */
export async function demandNewestFolder(run: Run, replicas: readonly Replica[]): Promise<void> {
  if (isOnChain(run.fleet)) demandKnown(run, replicas, await readPolicy(run, true));
}

/** Comes before a machine is created, allowed or joined, under any policy that the commands can read. */
export async function demandEveryKmsKnown(run: Run, replicas: readonly Replica[]): Promise<void> {
  const view = await readPolicy(run, true);
  demandKnown(run, replicas, view);
  if (!isOnChain(run.fleet) || view?.isComplete !== false || run.withoutPolicy) return;
  const text = `no machine is added, since the contract's events were not searched completely, and this folder may lack a colleague's machines. Repeat this command. If you are sure that this folder is the newest, add --without ${POLICY}`;
  throw new Stopped('UNAVAILABLE', [finding('POLICY_NOT_CHECKED', POLICY, text)]);
}
