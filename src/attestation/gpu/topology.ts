import { equalBytes, isAllZero } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { GenuineDevice } from './device.ts';
import { FIELD, fieldValue } from './report-fields.ts';

/** Devices of a machine in protected-PCIe mode. */
const GPUS = 8;
const SWITCHES = 4;

const ID_LENGTH = 8;
/** Identifiers in a switch's list of GPUs; other data about its ports follows. */
const LISTED_GPUS = 8;

/**
 * Checks that devices are one set: none twice, as many GPUs as expected, and in protected-PCIe mode all GPUs and switches
 * of one machine, each of which names the others (notes/gpu-evidence.md section 5.2).
 * @param expectedGpus null for any number
 * @throws VerificationError GPU_DEVICE_TWICE, GPU_COUNT_MISMATCH, GPU_PROTECTED_PCIE_INCOMPLETE, GPU_TOPOLOGY_MISMATCH
 */
export function checkSet(devices: readonly GenuineDevice[], expectedGpus: number | null): void {
  for (const name of ['ueid', 'pdi'] as const)
    if (new Set(devices.map(({ claims }) => claims[name])).size < devices.length)
      throw new VerificationError('GPU_DEVICE_TWICE', 'the evidence contains the same device twice');
  const gpus = devices.filter(({ claims }) => claims.kind === 'gpu');
  const switches = devices.filter(({ claims }) => claims.kind === 'switch');
  if (expectedGpus !== null && gpus.length !== expectedGpus)
    throw new VerificationError('GPU_COUNT_MISMATCH', `evidence of ${gpus.length} GPUs, ${expectedGpus} are expected`);
  if (switches.length > 0 || gpus.some(({ claims }) => claims.protectedPcie === true)) checkTopology(gpus, switches);
}

function checkTopology(gpus: readonly GenuineDevice[], switches: readonly GenuineDevice[]): void {
  if (gpus.length !== GPUS || switches.length !== SWITCHES)
    throw new VerificationError(
      'GPU_PROTECTED_PCIE_INCOMPLETE',
      `the ${gpus.length} GPUs are genuine, but come with reports of ${switches.length} switches: in protected-PCIe mode, only ${GPUS} GPUs with their ${SWITCHES} switches prove that the links between them are protected`,
    );
  if (gpus.some(({ claims }) => claims.protectedPcie !== true))
    throw new VerificationError('GPU_PROTECTED_PCIE_INCOMPLETE', 'not every GPU is in protected-PCIe mode');
  const gpuIds = gpus.map(({ claims }) => claims.pdi);
  const switchIds = switches.map(({ claims }) => claims.pdi);
  const isClosed =
    gpus.every((gpu) => isSameSet(idsIn(gpu, FIELD.switches).map(reversed), switchIds)) &&
    switches.every((one) => isSameSet(idsIn(one, FIELD.gpus).slice(0, LISTED_GPUS), gpuIds) && namesItself(one));
  if (!isClosed)
    throw new VerificationError(
      'GPU_TOPOLOGY_MISMATCH',
      'GPUs and switches do not name each other: they are not of one machine',
    );
}

/** Identifiers in a field, hex; unused places are zeros. */
function idsIn({ data }: GenuineDevice, field: number): string[] {
  const value = fieldValue(data, field) ?? new Uint8Array();
  const ids = Array.from({ length: Math.floor(value.length / ID_LENGTH) }, (_, i) =>
    value.subarray(i * ID_LENGTH, (i + 1) * ID_LENGTH),
  );
  return ids.filter((id) => !isAllZero(id)).map(hex);
}

/** GPUs write the identifier of a switch in the other byte order. */
function reversed(id: string): string {
  return (id.match(/../g) ?? []).toReversed().join('');
}

function namesItself({ claims, data }: GenuineDevice): boolean {
  const own = fieldValue(data, FIELD.switches);
  return own !== null && equalBytes(own, Buffer.from(claims.pdi, 'hex'));
}

/** A GPU names a switch once for each link to it. */
function isSameSet(named: readonly string[], ids: readonly string[]): boolean {
  return new Set(named).size === ids.length && ids.every((id) => named.includes(id));
}
