import { unverifiedAppInfo } from '../../../attestation/evidence/measurements.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { OWN_VIEW } from '../../../kms/self/own-evidence.ts';
import { developmentEvidence } from '../../../app/kms/simulated-evidence.ts';
import { SILENT } from '../../../lib/log/log.ts';
import { simulatorFiles } from '../../shared/fleet-folder/named-files.ts';

/** Measurements of a KMS as a policy lists them; hex. */
export interface KmsMeasurement {
  readonly mrAggregated: string;
  readonly osImageHash: string;
}

/**
 * Computes the measurement of the workspace's KMS from its files before it runs, as an operator does from image and
 * compose file.
 * @param appId tells the machines of a fleet apart
 */
export async function computeKmsMeasurement(
  { directory }: { readonly directory: string },
  appId = '',
): Promise<KmsMeasurement & { readonly composeHash: string }> {
  const machine = developmentEvidence(
    { source: 'development', seedFile: simulatorFiles(directory).seed, appId },
    { clock: () => Date.now() / 1000, log: SILENT },
  );
  const { mrAggregated, osImageHash, composeHash } = unverifiedAppInfo(
    await machine.attest(new Uint8Array(64)),
    OWN_VIEW,
  );
  return { mrAggregated: hex(mrAggregated), osImageHash: hex(osImageHash), composeHash: hex(composeHash) };
}
