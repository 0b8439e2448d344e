import { DstackError, orNull } from '../lib/errors/base.ts';
import type { AppInfo } from '../lib/x509/app-info-extension.ts';
import type { Attestation } from '../attestation/evidence/attestation.ts';
import { claimedDeviceId } from '../attestation/evidence/claimed-device-id.ts';
import { unverifiedAppInfo } from '../attestation/evidence/measurements.ts';

/**
 * The application's identity in the instance's own evidence, at run time. Always read as V1, in which a whole system
 * configuration embedded in the evidence is also searched (notes/attestation.md section 5). If a TDX quote lacks its PCK
 * certificate, the device id is the SHA-256 of no bytes.
 * @throws VerificationError when the evidence cannot be read
 */
export function ownAppInfo(attestation: Attestation): AppInfo {
  const info = unverifiedAppInfo({ ...attestation, wire: 'v1' }, { view: 'runtime' });
  return { ...info, deviceId: orNull(DstackError, () => claimedDeviceId(attestation.platform)) ?? info.deviceId };
}
