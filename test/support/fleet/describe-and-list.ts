import { machinesOf } from '../../../src/cli/fleet/machines/any-platform.js';
import { allowance } from '../../../src/cli/fleet/machines/allowance.js';
import { readMachines } from '../../../src/cli/fleet/folder/machines.js';
import { describeAll } from '../../../src/cli/fleet/machines/new-machines.js';
import { changePolicy } from '../../../src/cli/fleet/policy/change-policy.js';
import type { Run } from '../../../src/cli/fleet/run.js';
import type { ReplicaEntry } from '../../../src/cli/shared/fleet-file/fleet-file.js';

/** The first two steps of `apply` for those of these entries that are new. */
export async function describeAndList(run: Run, entries: readonly ReplicaEntry[]): Promise<void> {
  const added = entries.filter((entry) => !readMachines(run.fleet).some(({ name }) => name === entry.name));
  await describeAll({ ...run, withoutPolicy: true }, machinesOf(run), added);
  const machines = readMachines(run.fleet).filter(({ name }) => added.some((entry) => entry.name === name));
  await changePolicy(run, allowance(run.fleet, machines));
}
