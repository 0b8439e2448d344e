import { machinesOf } from '../../../src/cli/fleet/machines/any-platform.ts';
import { allowance } from '../../../src/cli/fleet/machines/allowance.ts';
import { readMachines } from '../../../src/cli/fleet/folder/machines.ts';
import { describeAll } from '../../../src/cli/fleet/machines/new-machines.ts';
import { changePolicy } from '../../../src/cli/fleet/policy/change-policy.ts';
import type { Run } from '../../../src/cli/fleet/run.ts';
import type { ReplicaEntry } from '../../../src/cli/shared/fleet-file/fleet-file.ts';

/** The first two steps of `apply` for those of these entries that are new. */
export async function describeAndList(run: Run, entries: readonly ReplicaEntry[]): Promise<void> {
  const added = entries.filter((entry) => !readMachines(run.fleet).some(({ name }) => name === entry.name));
  await describeAll({ ...run, withoutPolicy: true }, machinesOf(run), added);
  const machines = readMachines(run.fleet).filter(({ name }) => added.some((entry) => entry.name === name));
  await changePolicy(run, allowance(run.fleet, machines));
}
