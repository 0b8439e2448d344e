// The proofs for a machine on real hardware. apps/explain.test.ts has those of simulated ones, through the command.
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { retireMachine } from '../../../../src/cli/fleet/folder/machines.ts';
import { describeMachine, measurementsOf } from '../../../../src/cli/fleet/machines/machines.ts';
import { FolderProofs } from '../../../../src/cli/fleet/policy/folder-proofs.ts';
import { readFleetFile, type ReplicaEntry } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { writeFleet } from '../../../support/fleet/production-file.ts';

async function described() {
  const fleet = readFleetFile(writeFleet());
  const facts = { tokenHash: '0'.repeat(64), expectedRoot: null, peers: [] };
  const machine = await describeMachine(fleet, fleet.replicas[0] as ReplicaEntry, facts);
  return { fleet, machine, measurement: String(machine.measurement) };
}

it('computes both measurements and the OS image again', async () => {
  const { fleet, machine } = await described();
  const proofs = new FolderProofs(fleet);
  const source = 'computed from machines/kms-a/app-compose.json and the fleet file';
  const answers = await Promise.all(measurementsOf(machine).map((one) => proofs.kms(one)));
  expect(answers).toEqual([1, 2].map(() => ({ name: 'the KMS kms-a', source })));
  expect(await proofs.osImage(String(machine.osImage))).toEqual({ name: 'the OS image of kms-a', source });
});

it('proves the measurements for a host with PCI hotplug on, which 0.8 recorded without being told', async () => {
  const fleet = readFleetFile(writeFleet());
  const entry = fleet.replicas[0] as ReplicaEntry;
  writeFileSync(join(fleet.directory, 'host.json'), '{"hotplug_off":false}');
  const facts = { tokenHash: '0'.repeat(64), expectedRoot: null, peers: [] };
  const machine = await describeMachine(fleet, { ...entry, shape: { ...entry.shape, vm_config: 'host.json' } }, facts);
  const proofs = new FolderProofs(fleet);
  const answers = await Promise.all(measurementsOf(machine).map((one) => proofs.kms(one)));
  expect(answers).toMatchObject([{ name: 'the KMS kms-a' }, { name: 'the KMS kms-a' }]);
});

it('bars a retired machine', async () => {
  const { fleet, machine, measurement } = await described();
  await retireMachine(fleet, machine);
  expect(await new FolderProofs(fleet).kms(measurement)).toMatchObject({ bar: 'it is retired' });
});

it('does not fall back on the record where the OS image is missing', async () => {
  const { fleet, measurement } = await described();
  rmSync(join(fleet.directory, 'dstack-0.6.9'), { recursive: true });
  expect(await new FolderProofs(fleet).kms(measurement)).toEqual({
    doubts: [expect.stringContaining('It is recorded as the KMS kms-a, but')],
  });
});
