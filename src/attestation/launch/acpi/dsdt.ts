import { littleEndian } from '../little-endian.ts';
import { DSDT_TEMPLATES } from './dsdt-templates.ts';
import { EXPANDER_SLOT, type MachineShape, nodeOf } from './shape.ts';
import { ascii, integer, Templates, type Values } from './template.ts';

const PINS = [0, 1, 2, 3];
const WINDOW_START = 0x3800_0000_0000;
const GIB = 2 ** 30;
const LPC = 0xf8;
/** Functions of the chipset in slot 31. */
const CHIPSET = [LPC, 0xfa, 0xfb];
const NOTHING = new Uint8Array();

/** A PCI device: slot × 8 + function, and for a root port its number for hot-plugging. */
interface Device {
  readonly slot: number;
  readonly port: Uint8Array | null;
}

/** Body of the DSDT without its head (notes/acpi-tables.md sections 3.2 and 4). */
export function dsdt(shape: MachineShape, lowMemory: number): Uint8Array {
  const { qemu, hotplug, nodes, expanders } = shape;
  const templates = new Templates(DSDT_TEMPLATES, {
    H: hotplug,
    N: nodes > 0,
    E: qemu < 9002,
    I: qemu < 11_000,
    Q: qemu >= 10_000,
    C: qemu >= 11_001,
  });
  const routes = (target: string, letter: (slot: number, pin: number) => number): Uint8Array =>
    templates.each('route', slotsAndPins(), ([slot, pin]) => ({
      adr: integer(slot * 0x1_0000 + 0xffff),
      pin: integer(pin),
      link: ascii(target + letterOf(letter(slot, pin))),
    }));
  const eight = Array.from({ length: 8 }, (_, i) => i);
  return templates.expand('dsdt', {
    mask: Uint8Array.of(hotplug ? 0x1e : 0x1f),
    prtp: routes('LNK', linkOf),
    prta: routes('GSI', linkOf),
    lnks: templates.each('lnk', eight, (i) => ({ x: ascii(letterOf(i)), uid: integer(i) })),
    gsis: templates.each('gsi', eight, (i) => ({ x: ascii(letterOf(i)), g: Uint8Array.of(16 + i) })),
    ...processors(templates, shape),
    // QEMU lists the bus that it added last first.
    pxbs: templates.each('pxb', [...expanders.entries()].toReversed(), ([node, bus]) => ({
      hex: hexDigits(bus, 2),
      nr: integer(bus),
      nr16: littleEndian(bus, 2),
      node: integer(node),
      mask: Uint8Array.of(0x1f),
      prtx: routes('LNK', (slot, pin) => (slot + pin + 3) % 4),
    })),
    ...windows(shape, lowMemory),
    ...devices(templates, shape),
  });
}

function slotsAndPins(): (readonly [number, number])[] {
  return Array.from({ length: 32 }, (_, slot) => PINS.map((pin) => [slot, pin] as const)).flat();
}

/** Index of the interrupt link of a slot's pin: E to H, and A to D for the slots of the chipset. */
function linkOf(slot: number, pin: number): number {
  const isChipset = slot >= 25 && slot !== 30;
  return (isChipset ? 0 : 4) + (((slot < 24 ? slot : 0) + pin) % 4);
}

function letterOf(index: number): string {
  return String.fromCharCode(65 + index);
}

function hexDigits(value: number, length: number): Uint8Array {
  return ascii(value.toString(16).toUpperCase().padStart(length, '0'));
}

function processors(templates: Templates, shape: MachineShape): Values {
  const count = shape.cpus;
  const all = Array.from({ length: count }, (_, i) => {
    const values = { i: integer(i), hex: hexDigits(i, 3), i8: Uint8Array.of(i), i32: littleEndian(i, 4) };
    return {
      i,
      values: {
        ...values,
        node: integer(nodeOf(shape, i)),
        ej0: i === 0 ? NOTHING : templates.expand('eject', values),
      },
    };
  });
  return {
    cpus: integer(count),
    ctfy: templates.each('notify', all, ({ values }) => values),
    procs: Buffer.concat(all.map(({ i, values }) => templates.expand(i < 255 ? 'proc8' : 'procx', values))),
  };
}

/** Bus numbers and address windows of the root bus. */
function windows({ expanders, window }: MachineShape, lowMemory: number): Values {
  // As in QEMU: an expander on the very last bus so far does not lower the limit.
  const lastBus = expanders.reduceRight((last, bus) => (bus < last ? bus - 1 : last), 255);
  const size = Math.ceil(window / GIB) * GIB;
  return {
    maxbus: littleEndian(lastBus, 2),
    nbus: littleEndian(lastBus + 1, 2),
    low: littleEndian(lowMemory, 4),
    nlow: littleEndian(0xe000_0000 - lowMemory, 4),
    last: littleEndian(WINDOW_START + size - 1, 8),
    size: littleEndian(size, 8),
  };
}

function devices(templates: Templates, shape: MachineShape): Values {
  const slotsOf = (wanted: string): number[] =>
    shape.devices.flatMap((kind, i) =>
      kind === wanted ? 8 * (i < EXPANDER_SLOT ? i : i + shape.expanders.length) : [],
    );
  const ports = slotsOf('root_port').map((slot, i, { length }): Device => ({ slot, port: integer(length - 1 - i) }));
  const plain = [...slotsOf('endpoint'), ...shape.expanders.map((_, i) => 8 * (EXPANDER_SLOT + i)), ...CHIPSET];
  const all = [...ports, ...plain.map((slot): Device => ({ slot, port: null }))].sort((a, b) => a.slot - b.slot);
  const valuesOf = ({ slot, port }: Device): Values => ({ df: hexDigits(slot, 2), b: port ?? NOTHING });
  const highestFirst = ports.toReversed();
  return {
    devs: templates.each('dev', all, (device) => ({
      ...valuesOf(device),
      adr: integer((device.slot >> 3) * 0x1_0000 + (device.slot & 7)),
      more:
        device.slot === LPC
          ? templates.expand('lpc')
          : device.port === null
            ? NOTHING
            : templates.expand('port', valuesOf(device)),
    })),
    cnt:
      shape.hotplug && ports.length > 0
        ? templates.expand('count', {
            each: templates.each('one', highestFirst, valuesOf),
            calls: templates.each('call', highestFirst, valuesOf),
          })
        : NOTHING,
    event: ports.length > 0 ? templates.expand('event') : NOTHING,
  };
}
