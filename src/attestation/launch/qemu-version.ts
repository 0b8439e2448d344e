import type { JsonFields } from '../../lib/encoding/json-fields.js';

/** Version of QEMU as major × 1000 + minor, so that 9002 is 9.2: versions compare as numbers. */
export type QemuVersion = number;

const OLDEST: QemuVersion = 8000;
const PARTS = /^(\d{1,3})\.(\d{1,3})\.\d{1,3}$/;

/**
 * `qemu_version` of a VM configuration, 9.1.0 unless given (notes/image-measurement.md section 2.3).
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function qemuVersionOf(fields: JsonFields): QemuVersion {
  const parts = PARTS.exec(fields.optionalString('qemu_version') ?? '9.1.0');
  if (parts === null) throw fields.refusal('qemu_version', 'is not three numbers, such as 9.1.0');
  const version = Number(parts[1]) * 1000 + Number(parts[2]);
  if (version < OLDEST) throw fields.refusal('qemu_version', 'is older than 8.0.0');
  return version;
}
