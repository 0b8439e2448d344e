import { constants } from 'node:os';
import type { TeeVariant } from '../../attestation/tee-variant.js';
import { NoBootLog } from '../../lib/errors/evidence-source-error.js';
import { codeOf } from './finding.js';

const { EACCES, EPERM, EBUSY, EIO } = constants.errno;

/** Intel's quoting library makes no quote without the host's certificate, which a restart does not bring. */
export const CHECK_TDX_HOST =
  "Have the host's operator check that its quoting service runs, that this reaches its PCCS, and that the host is registered with Intel.";

const SHOW_CCEL =
  'A container does not see the boot log: mount /sys/firmware/acpi/tables/data/CCEL at another path, and name that in DSTACK_CCEL_FILE. If the machine itself lacks that file, boot it with firmware and a kernel that provide the CCEL table.';

/** What to do about a device that made no evidence. @param variant null when none was found */
export function deviceRemedy(error: unknown, variant: TeeVariant | null): string {
  const [code, errno] = [codeOf(error), errnoOf(error)];
  const host = variant === 'dstack-tdx' ? CHECK_TDX_HOST : "Tell the host's operator or your cloud provider.";
  if (code.startsWith('NATIVE'))
    return 'Install the package where it has its native addon, or a C++ compiler to build it.';
  if (code === 'NOT_THIS_PLATFORM')
    return 'Start this machine as a confidential one, load its driver (tdx_guest, sev-guest or nsm), and check default.core.platform.';
  if (errno === EACCES || errno === EPERM) return 'Run as root, and in a container give it the device.';
  if (error instanceof NoBootLog)
    return variant === 'dstack-gcp-tdx'
      ? `${SHOW_CCEL} For the log of the TPM, mount securityfs at /sys/kernel/security.`
      : SHOW_CCEL;
  if (code === 'DEVICE_ABSENT')
    return 'Provide what the row names. For a device, load its driver, mount configfs at /sys/kernel/config, and in a container give it the device.';
  // Linux says EBUSY while the host has not answered an earlier request.
  if (errno === EIO || errno === EBUSY || code === 'DEVICE_TIMEOUT' || code === 'UNAVAILABLE')
    return `The host gives no evidence. ${host}`;
  if (code === 'DEVICE_BUSY') return 'Another program of this guest uses the device. Try again, or stop that program.';
  return `If the row names a file or a setting of this guest, correct it. Otherwise the host is at fault. ${host}`;
}

/** Node's numbers are negative, and the addon's are not. */
function errnoOf(error: unknown): number | null {
  if (!(error instanceof Error)) return null;
  return 'errno' in error && typeof error.errno === 'number' ? Math.abs(error.errno) : errnoOf(error.cause);
}
