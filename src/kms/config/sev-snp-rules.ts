import { z } from 'zod';
import { attestationTable } from '../../verifier/config/attestation-config.ts';
import { appraisalPolicyOf, type appraisalTable } from './appraisal-config.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';

/** `core.attestation`, with the setting that only a KMS has. */
export const kmsAttestationTable = attestationTable.safeExtend({
  /**
   * Release keys to SEV-SNP machines without a current [revocation list](docs/guides/sev-snp.md) of AMD's. Whoever
   * withholds that list then skips the check.
   */
  insecure_skip_amd_revocation: z.boolean().default(false),
});

interface SnpSettings {
  readonly sev_snp_key_release: boolean;
  readonly attestation: z.infer<typeof kmsAttestationTable>;
  readonly appraisal: z.infer<typeof appraisalTable>;
}

/** AMD publishes no status of firmware, so only a minimum refuses firmware with known faults. */
export function* snpProblems(core: SnpSettings): Iterable<readonly [key: string, problem: string]> {
  if (!core.sev_snp_key_release) return;
  if (core.attestation.sev_snp_tcb_requirements_file === null)
    yield [
      'sev_snp_key_release',
      diagnosed('needs a minimum firmware in core.attestation.sev_snp_tcb_requirements_file', 'SNP_MINIMUM_MISSING'),
    ];
  if (appraisalPolicyOf(core.appraisal).acceptedTcbStatuses.includes('OutOfDate'))
    yield [
      'appraisal.accepted_tcb_statuses',
      'must not have OutOfDate beside core.sev_snp_key_release, since that voids the minimum firmware: give Intel machines a tcb_grace_period instead',
    ];
}
