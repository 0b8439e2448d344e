import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import type { Provisioned } from '../../client/provision.ts';
import { REPORT_DATA_LENGTH } from '../../lib/crypto/report-data.ts';
import type { MeasuredLog } from '../measured-log.ts';
import { isStillBooting } from './key-source.ts';
import { measureProvisioning } from './measure-provisioning.ts';
import { type ProofKeyInputs, storeProofKey } from './proof-key-file.ts';

export interface BootEndInputs extends Pick<ProofKeyInputs, 'proofKeyFile' | 'runtimeEventLog'> {
  readonly evidence: EvidenceSource;
  /** As in `AgentPlatform`. */
  readonly measuresProvisioning: boolean;
}

/**
 * Measures what the boot has left unmeasured, before any application can order evidence. After `system-ready` a KMS
 * demands a proof, so the key for that is stored first (spec/key-release.md section 5.4).
 * @throws ConfigError, EvidenceSourceError
 */
export async function endBoot(provisioned: Provisioned, log: MeasuredLog, inputs: BootEndInputs): Promise<void> {
  const { evidence, proofKeyFile, runtimeEventLog, measuresProvisioning } = inputs;
  const { keys, osImageHash } = provisioned;
  const isFetched = osImageHash !== null;
  const lacksEnd = keys.keyProvider.kind === 'kms' && isStillBooting(runtimeEventLog);
  if (proofKeyFile !== null && (isFetched || lacksEnd)) await storeProofKey(proofKeyFile, keys);
  if (measuresProvisioning || isFetched) {
    const { stack } = await evidence.attest(new Uint8Array(REPORT_DATA_LENGTH));
    await measureProvisioning(provisioned, log, stack.runtimeEvents);
  } else if (lacksEnd) {
    // A file only claims its provider, so that is not measured.
    await log.emitBoot('system-ready', new Uint8Array());
  }
}
