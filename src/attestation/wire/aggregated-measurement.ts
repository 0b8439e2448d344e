import { DstackError, orNull } from '../../lib/errors/base.ts';
import { unverifiedAppInfo } from '../evidence/measurements.ts';
import { decodeAttestation } from './decode.ts';

/**
 * The measurement under which a policy lists the machine that made `attestation`; empty when it has none. Verifies
 * nothing.
 */
export function aggregatedMeasurement(attestation: Uint8Array): Uint8Array {
  const info = orNull(DstackError, () => unverifiedAppInfo(decodeAttestation(attestation), { view: 'runtime' }));
  return info?.mrAggregated ?? new Uint8Array();
}
