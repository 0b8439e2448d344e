// Takes over the machines that were made without these commands.
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { stoppedAt } from '../finding.ts';
import { type Machine, noteAdminAddress, readMachines } from '../folder/machines.ts';
import type { Run } from '../run.ts';
import { look, shownMeasurement } from '../state/look.ts';
import { serves } from '../state/replicas.ts';
import { adoptedMachine, recordAdopted } from './machines.ts';

/** Writes the record of an entry with `adopted = true`. */
export async function adopt({ fleet, say }: Run, entry: ReplicaEntry): Promise<void> {
  say(`Adopting ${entry.name}.`);
  const measurement = await shownMeasurement(fleet, entry);
  await demandOneMachine(fleet, adoptedMachine(fleet, entry, measurement));
  await recordAdopted(fleet, entry, measurement);
}

/**
 * Checks that the two addresses of an entry do not lead to different machines. After a wrong url, its record would have
 * the measurement of another KMS, and retiring the entry would remove that KMS from the policy.
 */
async function demandOneMachine(fleet: FleetFile, machine: Machine): Promise<void> {
  const { name, url, admin } = machine;
  const replica = await look(fleet, machine);
  if (serves(replica) || replica.code !== 'OTHER_MACHINE') return;
  const text = `${name} is not adopted, since ${admin} is not the admin port of the KMS at ${url}. Correct the wrong address in ${fleet.path}, and repeat this command`;
  throw stoppedAt('OTHER_MACHINE', name, text);
}

/**
 * Copies a changed admin address from fleet.toml into the record of an adopted machine, provided that its name and url
 * are unchanged.
 */
export async function updateAdminAddresses(fleet: FleetFile): Promise<void> {
  for (const machine of readMachines(fleet).filter(({ isAdopted }) => isAdopted)) {
    const entry = fleet.replicas.find(
      ({ name, url, isAdopted }) => isAdopted && name === machine.name && url === machine.url,
    );
    if (entry !== undefined && entry.admin !== machine.admin) await noteAdminAddress(machine, entry.admin);
  }
}
