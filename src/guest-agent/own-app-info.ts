import type { AppInfo } from '../lib/x509/app-info-extension.js';
import type { Attestation } from '../attestation/evidence/attestation.js';
import { unverifiedAppInfo } from '../attestation/evidence/measurements.js';

/**
 * The application's identity in the instance's own evidence, at run time. Always read as V1, in which a whole system
 * configuration embedded in the evidence is also searched (notes/attestation.md section 5).
 * @throws VerificationError when the evidence cannot be read
 */
export function ownAppInfo(attestation: Attestation): AppInfo {
  return unverifiedAppInfo({ ...attestation, wire: 'v1' }, { view: 'runtime' });
}
