import type { JsonFields } from '../../lib/encoding/json-fields.ts';

/** Version of QEMU as major × 1000 + minor, so that 9002 is 9.2: versions compare as numbers. */
export type QemuVersion = number;

/**
 * From this version on, TDX guests have no PIC, and each page of the firmware is measured as it is added. Upstream dstack
 * 0.6.9 still assumes that of 9.0, but Canonical's builds of 9.0, which are those with TDX, behave like 8.2.
 */
export const QEMU_9_1: QemuVersion = 9001;

const OLDEST: QemuVersion = 8000;
const PARTS = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/;

/**
 * `qemu_version` of a VM configuration, 9.1.0 unless given (notes/image-measurement.md section 2.3).
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function qemuVersionOf(fields: JsonFields): QemuVersion {
  const parts = PARTS.exec(fields.optionalString('qemu_version') ?? '9.1.0');
  if (parts === null) throw fields.refusal('qemu_version', 'is not three numbers, such as 9.1.0');
  const version = Number(parts[1]) * 1000 + Number(parts[2]);
  if (version < OLDEST) throw fields.refusal('qemu_version', 'is older than 8.0.0');
  // 9.0.50 is the development version of 9.1.
  return version === 9000 && Number(parts[3]) >= 50 ? QEMU_9_1 : version;
}
