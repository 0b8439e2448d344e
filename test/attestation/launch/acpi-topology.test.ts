import { expect, it } from 'vitest';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { type MachineShape, machineShapeOf } from '../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../../src/attestation/launch/acpi/tables.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { hex, vectorJson } from '../../support/vectors.ts';

const shapeOf = (config: object): MachineShape =>
  machineShapeOf(vmConfigFields(JSON.stringify({ cpu_count: 2, memory_size: 2 ** 31, ...config })));
const nodes = (...buses: readonly (number | null)[]): object[] => buses.map((bus) => ({ pxb_bus: bus }));

// Read from fw_cfg of Debian's QEMU 10.0.2 after OVMF had run, with a virtio device behind each root port.
const measured = vectorJson<readonly { readonly vm_config: object }[]>('acpi/topologies.json');

it.each(measured)(
  'NUMA nodes and extra root devices give the tables of QEMU: shape %#',
  ({ vm_config: config, ...expected }) => {
    const { loader, rsdp, tables } = acpiDigests(shapeOf(config));
    expect({ loader: hex(loader), rsdp: hex(rsdp), tables: hex(tables) }).toEqual(expected);
  },
);

it('empty lists change nothing, and listed nodes replace the one that hugepages imply', () => {
  expect(shapeOf({ numa_nodes: [], extra_root_devices: [] })).toEqual(shapeOf({}));
  expect(shapeOf({ hugepages: true })).toEqual(shapeOf({ numa_nodes: nodes(5) }));
  expect(shapeOf({ hugepages: true, numa_nodes: nodes(7, 9) })).toEqual(shapeOf({ numa_nodes: nodes(7, 9) }));
});

it.each<[object, string]>([
  [{ extra_root_devices: ['switch'] }, 'ACPI_TABLES_NOT_COMPUTABLE'],
  [{ extra_root_devices: 'endpoint' }, 'VM_CONFIG_MALFORMED'],
  [{ numa_nodes: nodes(5, null) }, 'ACPI_TABLES_NOT_COMPUTABLE'],
  [{ numa_nodes: nodes(5, 7, 9) }, 'ACPI_TABLES_NOT_COMPUTABLE'],
  [{ numa_nodes: [{ cpus: 2 }] }, 'ACPI_TABLES_NOT_COMPUTABLE'],
  [{ numa_nodes: nodes(5, 9), num_gpus: 2, pci_hole64_size: 2 ** 44 }, 'ACPI_TABLES_NOT_COMPUTABLE'],
  [{ numa_nodes: nodes(5, 5) }, 'VM_CONFIG_MALFORMED'],
  [{ numa_nodes: nodes(256) }, 'VM_CONFIG_MALFORMED'],
])('%j is refused as %s, with the name of the field', (config, code) => {
  const message = expect.stringContaining(String(Object.keys(config)[0])) as string;
  expect(() => shapeOf(config)).toThrow(expect.objectContaining({ code, message }));
});

it('16 nodes with a bus of their own do not fit', () => {
  const buses = Array.from({ length: 16 }, (_, i) => i + 1);
  expect(() => shapeOf({ cpu_count: 16, numa_nodes: nodes(...buses) })).toThrow(
    refusedWith('ACPI_TABLES_NOT_COMPUTABLE', '16 numa_nodes are more than there are slots'),
  );
});
