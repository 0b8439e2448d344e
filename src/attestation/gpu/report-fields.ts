import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { GpuModel } from './model.ts';
import type { OpaqueData } from './opaque-data.ts';
import { DRIVER_VERSION, VBIOS_VERSION } from './versions.ts';

/** Ids of opaque fields (notes/gpu-evidence.md section 2.4). */
export const FIELD = {
  driverVersion: 3,
  vbiosVersion: 6,
  nvdecState: 11,
  chipSku: 15,
  project: 17,
  projectSku: 18,
  fwid: 20,
  protectedPcie: 21,
  switches: 22,
  gpus: 26,
  chip: 35,
  featureFlag: 36,
} as const;

/** Values of fields that are either on or off. */
const ON = 0xaa;
const OFF = 0x55;

/** A file of reference measurements that a device needs. */
export interface ReferenceName {
  readonly part: 'driver' | 'vbios';
  /** As published, e.g. `NV_GPU_DRIVER_GH100_550.90.07`. */
  readonly id: string;
  /** What the file must say of itself. */
  readonly version: string;
}

/** Driver of a GPU as its report names it; null for a switch. @throws VerificationError GPU_REPORT_MALFORMED */
export function driverVersion({ kind }: GpuModel, data: OpaqueData): string | null {
  return kind === 'switch' ? null : text(data, FIELD.driverVersion, DRIVER_VERSION.form);
}

/** VBIOS of a GPU or BIOS of a switch, e.g. `96.00.9F.00.01`. @throws VerificationError GPU_REPORT_MALFORMED */
export function vbiosVersion({ kind }: GpuModel, data: OpaqueData): string {
  if (kind === 'switch') return text(data, FIELD.vbiosVersion, VBIOS_VERSION.form).toUpperCase();
  const bytes = fieldValue(data, FIELD.vbiosVersion);
  if (bytes?.length !== 8 || bytes.subarray(5).some((byte) => byte !== 0)) throw malformed(FIELD.vbiosVersion);
  return [3, 2, 1, 0, 4].map((at) => (bytes[at] ?? 0).toString(16).padStart(2, '0').toUpperCase()).join('.');
}

/**
 * The files that say what genuine firmware measures (notes/gpu-evidence.md section 4.1).
 * @throws VerificationError GPU_REPORT_MALFORMED
 */
export function referencesOf(model: GpuModel, data: OpaqueData): readonly ReferenceName[] {
  const vbios = vbiosVersion(model, data);
  const compact = vbios.replaceAll('.', '');
  const driver = driverVersion(model, data);
  if (driver === null) return [{ part: 'vbios', id: `NV_SWITCH_BIOS_5612_0002_890_${compact}`, version: vbios }];
  const board = [FIELD.project, FIELD.projectSku, FIELD.chipSku].map((id) =>
    text(data, id, /^[\dA-Z]{1,16}$/i).toUpperCase(),
  );
  const kind = model.chip === 'GH100' ? 'DRIVER' : 'CC_DRIVER';
  return [
    { part: 'driver', id: `NV_GPU_${kind}_${model.chip}_${driver}`, version: driver },
    { part: 'vbios', id: `NV_GPU_VBIOS_${board.join('_')}_${compact}`, version: vbios },
  ];
}

/** null where the field is missing. @throws VerificationError GPU_REPORT_MALFORMED for neither on nor off */
export function isOn(data: OpaqueData, id: number): boolean | null {
  const value = fieldValue(data, id);
  if (value === null) return null;
  const [state] = value;
  if (state !== ON && state !== OFF) throw malformed(id);
  return state === ON;
}

/** A little-endian integer of 2 bytes; null where the field is missing. @throws VerificationError GPU_REPORT_MALFORMED */
export function smallInteger(data: OpaqueData, id: number): number | null {
  const value = fieldValue(data, id);
  if (value === null) return null;
  if (value.length !== 2) throw malformed(id);
  return (value[0] ?? 0) + 256 * (value[1] ?? 0);
}

export function fieldValue({ fields }: OpaqueData, id: number): Uint8Array | null {
  return fields.get(id)?.value ?? null;
}

/** ASCII up to the first NUL. */
export function text(data: OpaqueData, id: number, form: RegExp): string {
  const [found = ''] = Buffer.from(fieldValue(data, id) ?? [])
    .toString('latin1')
    .split('\0', 1);
  if (found.length > 64 || !form.test(found)) throw malformed(id);
  return found;
}

export function malformed(id: number): VerificationError {
  return new VerificationError('GPU_REPORT_MALFORMED', `field ${id} of the GPU report is missing or of another form`);
}
