import type { JsonFields } from '../../../lib/encoding/json-fields.ts';
import { AppraisalError } from '../../../lib/errors/appraisal-error.ts';
import { QEMU_9_1, type QemuVersion, qemuVersionOf } from '../qemu-version.ts';

const MAX_CPUS = 4096;
const MAX_BYTES = 2 ** 50;
const MAX_DEVICES = 32;
/** Host bridge, two disks, vsock and the share with the host. */
const FIXED_DEVICES = 5;
const SLOTS = 31;
/** Slot of the expander bridge of NUMA node 0; those of the other nodes follow. */
export const EXPANDER_SLOT = 16;
/** Bus of the one expander that a machine with huge pages has, unless `numa_nodes` says otherwise. */
const HUGEPAGES_BUS = 5;
/** QEMU's limit. */
const MAX_NODES = 128;
const DEFAULT_WINDOW = 2 ** 35;

type RootDevice = 'endpoint' | 'root_port';

/** Properties of a TDX guest that determine its ACPI tables (notes/acpi-tables.md section 1). */
export interface MachineShape {
  readonly qemu: QemuVersion;
  readonly cpus: number;
  /** In bytes. */
  readonly memory: number;
  /** Devices on the root bus, in the order in which they take the free slots. */
  readonly devices: readonly RootDevice[];
  readonly hotplug: boolean;
  /** Number of NUMA nodes, which share processors and memory evenly; 0 without NUMA. */
  readonly nodes: number;
  /** Bus number of each node's expander bridge; empty if they have none. */
  readonly expanders: readonly number[];
  readonly pic: boolean;
  /** Size of the 64-bit PCI window in bytes. */
  readonly window: number;
}

/**
 * @throws VerificationError VM_CONFIG_MALFORMED; AppraisalError ACPI_TABLES_NOT_COMPUTABLE for a shape whose tables hold
 *   addresses that only the firmware knows
 */
export function machineShapeOf(vmConfig: JsonFields): MachineShape {
  const count = (name: string, fallback: number): number =>
    vmConfig.has(name) ? vmConfig.integer(name, MAX_DEVICES) : fallback;
  const qemu = qemuVersionOf(vmConfig);
  const window = (vmConfig.value('pci_hole64_size') ?? 0) === 0 ? 0 : vmConfig.integer('pci_hole64_size', MAX_BYTES);
  const endpoints = FIXED_DEVICES + count('num_nics', 1) + count('num_verity_volumes', 0);
  const gpus = count('num_gpus', 0) + count('num_nvswitches', 0);
  const shape = {
    qemu,
    cpus: vmConfig.integer('cpu_count', MAX_CPUS),
    memory: vmConfig.integer('memory_size', MAX_BYTES),
    devices: [...repeated('endpoint', endpoints), ...repeated('root_port', gpus), ...extraDevices(vmConfig)],
    hotplug: !vmConfig.boolean('hotplug_off', false),
    ...numaOf(vmConfig),
    pic: vmConfig.boolean('pic', qemu < QEMU_9_1),
    window: window === 0 ? DEFAULT_WINDOW : window,
  };
  if (shape.cpus === 0) throw vmConfig.refusal('cpu_count', 'is 0');
  if (shape.memory === 0) throw vmConfig.refusal('memory_size', 'is 0');
  if (vmConfig.boolean('swtpm', false)) throw notComputable('swtpm is on');
  if (gpus > 0) assertFixedWindows(shape, window);
  assertFits(shape, endpoints);
  return shape;
}

function repeated(device: RootDevice, length: number): readonly RootDevice[] {
  return Array.from({ length }, () => device);
}

function extraDevices(vmConfig: JsonFields): readonly RootDevice[] {
  return vmConfig.strings('extra_root_devices', MAX_DEVICES, 'optional').map((kind) => {
    if (kind === 'endpoint' || kind === 'root_port') return kind;
    throw notComputable('extra_root_devices has a kind other than endpoint and root_port');
  });
}

function numaOf(vmConfig: JsonFields): Pick<MachineShape, 'nodes' | 'expanders'> {
  const nodes = vmConfig.objects('numa_nodes', MAX_NODES, 'optional');
  if (vmConfig.boolean('hugepages', false) && nodes.length === 0) return { nodes: 1, expanders: [HUGEPAGES_BUS] };
  if (nodes.some(({ keys }) => keys.some((key) => key !== 'pxb_bus')))
    throw notComputable('numa_nodes has a field other than pxb_bus');
  const expanders = nodes.flatMap((node) =>
    (node.value('pxb_bus') ?? null) === null ? [] : node.integer('pxb_bus', 255),
  );
  if (expanders.includes(0) || new Set(expanders).size < expanders.length)
    throw vmConfig.refusal('numa_nodes', 'has a pxb_bus that is 0 or repeated');
  if (expanders.length > 0 && expanders.length < nodes.length)
    throw notComputable('only some of numa_nodes have a pxb_bus');
  return { nodes: nodes.length, expanders };
}

/** The firmware sizes the windows of an expander, and a 64-bit window that is too small, by the GPUs it finds. */
function assertFixedWindows({ expanders }: MachineShape, window: number): void {
  if (expanders.length > 0) throw notComputable('the machine has GPUs and hugepages, or numa_nodes with a pxb_bus');
  if (window === 0)
    throw notComputable('the machine has GPUs and no pci_hole64_size; set it above the sum of all GPU memory windows');
}

/** @param endpoints devices that QEMU adds before the expanders */
function assertFits(
  { cpus, memory, nodes, devices, expanders: { length: bridges } }: MachineShape,
  endpoints: number,
): void {
  if (nodes > 0 && (cpus % nodes !== 0 || memory % nodes !== 0))
    throw notComputable(`cpu_count and memory_size do not divide evenly among ${nodes} numa_nodes`);
  if (EXPANDER_SLOT + bridges > SLOTS) throw notComputable(`${bridges} numa_nodes are more than there are slots`);
  if (devices.length + bridges > SLOTS || (bridges > 0 && endpoints > EXPANDER_SLOT))
    throw notComputable(`${devices.length} devices are more than there are slots`);
}

/** NUMA node of a processor. */
export function nodeOf({ cpus, nodes }: MachineShape, cpu: number): number {
  return Math.floor((cpu * nodes) / cpus);
}

function notComputable(reason: string): AppraisalError {
  return new AppraisalError(
    'ACPI_TABLES_NOT_COMPUTABLE',
    `the ACPI tables of this machine cannot be computed: ${reason}`,
  );
}
