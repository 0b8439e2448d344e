import { BoundedMap } from '../../../lib/async/bounded-map.ts';
import { littleEndian } from '../little-endian.ts';
import { sha384 } from '../sha384.ts';
import type { AcpiDigests } from '../tdx-registers.ts';
import { SPLIT_FROM } from '../td-hob.ts';
import { dsdt } from './dsdt.ts';
import { loaderOf, type Place, rsdpOf } from './loader.ts';
import { type MachineShape, nodeOf } from './shape.ts';
import { TABLE_TEMPLATES } from './table-templates.ts';
import { ascii, Templates } from './template.ts';

const LOW_MEMORY = 0x8000_0000;
const HIGH_MEMORY = 0x1_0000_0000;
const IRQS = Array.from({ length: 16 }, (_, i) => i);
const PADDED_TO = 131_072;
const HEAD_BYTES = 36;
/** Machines of one shape are many, and the tables take milliseconds. */
const computed = new BoundedMap<AcpiDigests>({ capacity: 64, maxKeyLength: 1024 });

/** Digests of the three files with ACPI tables that QEMU gives the firmware of a machine of this shape. */
export function acpiDigests(shape: MachineShape): AcpiDigests {
  return computed.getOrCreate(JSON.stringify(shape), () => {
    const { bytes, places } = acpiTables(shape);
    const padding = new Uint8Array(Math.ceil(bytes.length / PADDED_TO) * PADDED_TO - bytes.length);
    return { loader: sha384(loaderOf(places)), rsdp: sha384(rsdpOf(places)), tables: sha384(bytes, padding) };
  });
}

/** The tables as QEMU writes them, checksums still 0 (notes/acpi-tables.md section 2). */
export function acpiTables(shape: MachineShape): { readonly bytes: Uint8Array; readonly places: readonly Place[] } {
  const { cpus, memory, nodes, pic, qemu } = shape;
  const lowMemory = memory < SPLIT_FROM ? memory : LOW_MEMORY;
  const templates = new Templates(TABLE_TEMPLATES, { E: qemu < 9002 });
  const written: Uint8Array[] = [templates.expand('FACS')];
  const places: Place[] = [];
  let offset = written[0]?.length ?? 0;
  const add = (name: string, revision: number, body: Uint8Array): void => {
    const length = HEAD_BYTES + body.length;
    const head = { name: ascii(name), len: littleEndian(length, 4), rev: Uint8Array.of(revision) };
    written.push(templates.expand('head', head), body);
    places.push({ name, offset, length });
    offset += length;
  };
  const ids = Array.from({ length: cpus }, (_, i) => i);
  const perCpu = (short: string, long: string): Uint8Array =>
    Buffer.concat(
      ids.map((i) =>
        templates.expand(i < 255 ? short : long, {
          i8: Uint8Array.of(i),
          i32: littleEndian(i, 4),
          node: Uint8Array.of(nodeOf(shape, i)),
        }),
      ),
    );
  add('DSDT', 1, dsdt(shape, lowMemory));
  add('FACP', 3, templates.expand('FACP', { flags: littleEndian(0x84a5 + (cpus > 8 ? 0x4_0000 : 0), 4) }));
  const apic = {
    pic: Uint8Array.of(pic ? 1 : 0),
    lapics: perCpu('lapic', 'x2apic'),
    edges: templates.each('edge', IRQS, (i) => ({ i8: Uint8Array.of(i), gsi: littleEndian(i === 0 ? 2 : i, 4) })),
    nmi: templates.expand(cpus <= 255 ? 'nmi8' : 'nmix'),
  };
  add('APIC', 3, templates.expand('APIC', apic));
  if (nodes > 0)
    add(
      'SRAT',
      1,
      templates.expand('SRAT', { affs: perCpu('aff8', 'affx'), mems: memories(templates, shape, lowMemory) }),
    );
  for (const name of ['MCFG', 'WAET']) add(name, 1, templates.expand(name));
  const pointers = places.slice(1).map((place) => littleEndian(place.offset, 4));
  add('RSDT', 1, Buffer.concat(pointers));
  return { bytes: Buffer.concat(written), places };
}

/** Each node's share of the memory below 640 KiB, from 1 MiB on, and above 4 GiB; then empty entries, up to nodes + 2. */
function memories(templates: Templates, { memory, nodes }: MachineShape, lowMemory: number): Uint8Array {
  const regions = [
    { from: 0, to: Math.min(lowMemory, 0xa_0000), shift: 0 },
    { from: 0x10_0000, to: lowMemory, shift: 0 },
    { from: lowMemory, to: memory, shift: HIGH_MEMORY - lowMemory },
  ];
  const share = memory / nodes;
  const ranges = Array.from({ length: nodes }, (_, node) =>
    regions.map(({ from, to, shift }) => {
      const start = Math.max(from, node * share);
      return { node, start: start + shift, size: Math.min(to, (node + 1) * share) - start };
    }),
  )
    .flat()
    .filter(({ size }) => size > 0);
  while (ranges.length < nodes + 2) ranges.push({ node: 0, start: 0, size: 0 });
  return templates.each('mem', ranges, ({ node, start, size }) => ({
    node: Uint8Array.of(node),
    start: littleEndian(start, 8),
    size: littleEndian(size, 8),
    on: littleEndian(size > 0 ? 1 : 0, 4),
  }));
}
