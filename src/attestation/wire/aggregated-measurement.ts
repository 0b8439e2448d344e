import { DstackError } from '../../lib/errors/base.js';
import { unverifiedAppInfo } from '../evidence/measurements.js';
import { decodeAttestation } from './decode.js';

/**
 * The measurement under which a policy lists the machine that made `attestation`; empty when it has none. Verifies
 * nothing.
 */
export function aggregatedMeasurement(attestation: Uint8Array): Uint8Array {
  try {
    return unverifiedAppInfo(decodeAttestation(attestation), { view: 'runtime' }).mrAggregated;
  } catch (error) {
    if (error instanceof DstackError) return new Uint8Array();
    throw error;
  }
}
