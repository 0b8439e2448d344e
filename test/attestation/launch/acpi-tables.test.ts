import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { machineShapeOf, type MachineShape } from '../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests, acpiTables } from '../../../src/attestation/launch/acpi/tables.ts';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { hex, vectorJson } from '../../support/vectors.ts';

interface Shape {
  /** Name of its tables in `steps.json`. */
  readonly file?: string;
  /** Real machines, unmodified QEMU, or digests published by the project. */
  readonly source: 'machine' | 'qemu' | 'published';
  readonly vm_config: Readonly<Record<string, unknown>>;
  readonly length?: number;
  readonly loader?: string;
  readonly rsdp?: string;
  readonly tables?: string;
  readonly tables_sha256?: string;
}

const shapes = vectorJson<readonly Shape[]>('acpi/shapes.json');
const shapeOf = (config: object): MachineShape => machineShapeOf(vmConfigFields(JSON.stringify(config)));

function computed({ source, vm_config: config }: Shape): Partial<Shape> {
  const shape = shapeOf(config);
  const { bytes } = acpiTables(shape);
  if (source === 'published') {
    const padding = new Uint8Array(131_072 - (bytes.length % 131_072));
    return { tables_sha256: createHash('sha256').update(bytes).update(padding).digest('hex') };
  }
  const { loader, rsdp, tables } = acpiDigests(shape);
  return { length: bytes.length, loader: hex(loader), rsdp: hex(rsdp), tables: hex(tables) };
}

it.each([
  ['machine', 2],
  ['qemu', 211],
  ['published', 22],
] as const)('the tables of every shape: %s', (source, count) => {
  const found = shapes.filter((shape) => shape.source === source);
  expect(found).toHaveLength(count);
  for (const shape of found) expect(shape).toMatchObject(computed(shape));
});

const objects =
  vectorJson<Readonly<Record<string, readonly (readonly [name: string, at: number, length: number, hash: string])[]>>>(
    'acpi/steps.json',
  );
it.each(Object.entries(objects))('every object of the tables of %s', (file, expected) => {
  const { vm_config: config = {} } = shapes.find((shape) => shape.file === file) ?? {};
  const { bytes } = acpiTables(shapeOf(config));
  const found = expected.map(([name, at, length]) => {
    const hash = createHash('sha256').update(bytes.subarray(at, at + length));
    return [name, at, length, hash.digest('hex').slice(0, 16)];
  });
  expect(found).toEqual(expected);
  expect(expected.reduce((sum, [, , length]) => sum + length, 0)).toBe(bytes.length);
});

describe('shapes whose tables cannot be computed', () => {
  const plain = { qemu_version: '10.0.0', cpu_count: 2, memory_size: 2 ** 31 };
  it.each([
    ['hugepages and a GPU', { hugepages: true, num_gpus: 1, pci_hole64_size: 2 ** 44 }, /GPUs and hugepages/],
    ['a GPU without a window', { num_gpus: 1 }, /set it above the sum of all GPU memory windows/],
    ['swtpm', { swtpm: true }, /swtpm/],
    ['27 NICs', { num_nics: 27 }, /32 devices/],
    ['12 NICs with hugepages', { hugepages: true, num_nics: 12 }, /17 devices/],
  ])('%s', (_, more, message) => {
    expect(() => shapeOf({ ...plain, ...more })).toThrow(
      expect.objectContaining({
        code: 'ACPI_TABLES_NOT_COMPUTABLE',
        message: expect.stringMatching(message) as string,
      }),
    );
  });

  it.each([
    ['cpu_count', 0],
    ['cpu_count', 4097],
    ['memory_size', 0],
    ['qemu_version', '7.2.0'],
    ['num_nics', -1],
    ['pci_hole64_size', 2 ** 51],
  ])('%s of %s is an error that names it', (name, value) => {
    expect(() => shapeOf({ ...plain, [name]: value })).toThrow(
      expect.objectContaining({ code: 'VM_CONFIG_MALFORMED', message: expect.stringContaining(name) as string }),
    );
  });
});
