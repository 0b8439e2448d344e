// A machine on a host of the operator's. Its measurement is computed before it boots, and a person deploys it.
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { VMM_CPU_TYPE } from '../../shared/fleet-file/fleet-schema.ts';
import { type Finding, finding } from '../finding.ts';
import { type Machine, readMachines, readVm, saveVm, vmFile } from '../folder/machines.ts';
import { instructions, isOnChain } from '../policy/by-hand.ts';
import type { Run } from '../run.ts';
import { isDown, type NotServing } from '../state/replicas.ts';
import { allowance } from './allowance.ts';
import { diskSize } from './machine-files.ts';
import { describeMachine, deviceOf, measurementsOf, outdatedMachines, unpinnedProviderWarning } from './machines.ts';
import type { Machines } from './platform.ts';

export function ownHosts(run: Run): Machines {
  const { fleet, say } = run;
  return {
    async prepare() {
      for (const machine of readMachines(fleet)) {
        const entry = fleet.replicas.find(({ name }) => name === machine.name && !run.without.includes(name));
        if (entry !== undefined) await writeDiskSize(run, machine, diskSize(entry));
      }
    },
    async describe(entry, facts) {
      say(`Writing the deployment files of ${entry.name}, and computing its measurement.`);
      const machine = await describeMachine(fleet, entry, facts);
      for (const text of warningsAbout(fleet, entry, machine)) say(`Warning: ${text}`);
      return machine;
    },
    identify: async (machine) => ({ measurements: measurementsOf(machine), device: deviceOf(fleet, machine) }),
    presence: async () => 'unknown',
    bringTo: async (machine, wanted) =>
      wanted !== 'absent' && isDown(machine) ? { ...deploymentAdvice(fleet, machine), who: 'you' } : null,
    namesToMove: async () => null,
  };
}

/** The warnings to give before the operator deploys this machine. */
function* warningsAbout(fleet: FleetFile, { name, shape }: ReplicaEntry, machine: Machine): Iterable<string> {
  yield* unpinnedProviderWarning(fleet, machine);
  if (shape.key_provider === 'sev-snp' && shape.cpu_type !== VMM_CPU_TYPE)
    yield `upstream's VMM gives every guest the CPU model ${VMM_CPU_TYPE}, but the measurement of ${name} was computed for ${shape.cpu_type}. If your host runs that VMM, ${name} may get no keys: remove machine.cpu_type, and follow "A machine that never had keys" in docs/reference/fleet-file.md.`;
}

/**
 * Writes the disk's size from fleet.toml into the machine's vm.json. That size is not measured, so it may change. A
 * machine that is deployed again then gets the new size.
 */
async function writeDiskSize({ say }: Run, machine: Machine, gigabytes: number): Promise<void> {
  const path = vmFile(machine);
  const text = readVm(machine);
  const edited = text.replace(/(?<="disk_size": )\d+/, String(gigabytes));
  if (edited === text) return;
  say(`Writing a disk size of ${gigabytes} GB into ${path}. A deployed disk changes only if its host enlarges it.`);
  await saveVm(machine, edited);
}

/** Tells the operator how to bring up a machine that does not answer. */
export function deploymentAdvice(fleet: FleetFile, machine: NotServing): Finding {
  const { name, url, why } = machine;
  if (machine.isAdopted) return finding('DOWN', name, `Start ${name} (${why}).`);
  // If the commands cannot read the policy, they do not know whether it allows the machine yet.
  const unlessRevoked = `If you have revoked ${name} on purpose, skip the steps for it. Take it out of the fleet file, or add --without ${name} if that file no longer lists it.`;
  const lines =
    fleet.policy === null && !isOnChain(fleet) ? [unlessRevoked, instructions(allowance(fleet, [machine]))] : [];
  lines.push(`Deploy ${name} from ${vmFile(machine)}, or start it if it exists. Nothing answers at ${url}.`);
  const changedKeys = outdatedMachines(fleet).get(name) ?? [];
  if (changedKeys.length > 0)
    lines.push(
      `${name} no longer matches the fleet file, which now has another ${changedKeys.join(', ')} for it. A machine cannot change once its deployment files are written, so it will get no root keys. If the machine ${name} is lost, replace its [[replica]] in the fleet file by one with a new name and new addresses, and repeat this command with --without ${name}.`,
    );
  else if (machine.hasSafeDefaults && !fleet.isSimulated)
    lines.push(
      `If ${name} does not start, check that machine.image in the fleet file is an image of dstack-node 0.8 or later.`,
    );
  return finding('DOWN', name, lines);
}
