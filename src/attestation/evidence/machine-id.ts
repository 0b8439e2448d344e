import { hex } from '../../lib/encoding/hex.ts';
import { rawDeviceId } from './measurements.ts';
import type { PlatformClaims } from './verified.ts';

/**
 * The machine under the workload, as its vendor signs it. On AWS it is the EC2 instance, `i-0123…` of the module id
 * `i-0123…-enc…` or `i-0123…-tpm…`.
 */
export function machineId(platform: PlatformClaims): string {
  return platform.kind === 'nitro-enclave' || platform.kind === 'aws-nitro-tpm'
    ? platform.document.moduleId.replace(/-(enc|tpm).*$/, '')
    : hex(rawDeviceId(platform));
}
