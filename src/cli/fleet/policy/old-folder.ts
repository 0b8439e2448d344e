// An old copy of a fleet's folder lacks the newest machines. A store shows that in every picture, and a contract only to a search.
import { Stopped } from '../finding.js';
import { readMachines } from '../folder/machines.js';
import { unknownKmsFinding } from '../judge/policy.js';
import { measurementsOf } from '../machines/machines.js';
import type { Run } from '../run.js';
import type { Replica } from '../state/replicas.js';
import { isOnChain } from './by-hand.js';
import { readPolicy } from './change-policy.js';
import { measurementsIn } from './policy.js';

/** @throws Stopped if the contract allows a KMS that neither the folder nor --without names */
export async function demandNewestFolder(run: Run, replicas: readonly Replica[]): Promise<void> {
  const { fleet, otherKmss = [] } = run;
  if (!isOnChain(fleet)) return;
  const known = [...readMachines(fleet), ...readMachines(fleet, 'retired'), ...replicas].flatMap(measurementsOf);
  const unknown = new Set(measurementsIn(await readPolicy(run, true))).difference(new Set([...known, ...otherKmss]));
  const findings = [...unknown].map((one) => unknownKmsFinding(fleet, one));
  if (findings.length > 0) throw new Stopped('REFUSED', findings, 'this folder may be an old copy:');
}
