import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import type { LaunchEvidence } from '../appraisal/image.ts';
import { allowedPlatforms, type PlatformRules } from '../platform-rules.ts';
import type { Platform } from '../tee-variant.ts';
import type { Confirmed } from './examine.ts';
import type { Check } from './verdict.ts';

const PLATFORM_OF: Readonly<Record<LaunchEvidence['kind'], Platform>> = {
  tdx: 'tdx',
  'gcp-tdx': 'gcp-tdx',
  'sev-snp': 'sev-snp',
  'nitro-enclave': 'nitro',
  'aws-nitro-tpm': 'nitro-tpm',
};

/** These pass where no platform is named. On any other, the machine would choose a weaker check of its image. */
const WITHOUT_NAME: readonly (Platform | 'sgx')[] = ['tdx', 'nitro', 'sgx'];

/** The checks `platform` and `gcp-project`, where they apply. One that lacks its expectation has the tier `none`. */
export function platformChecks(expected: PlatformRules, { launch, verified }: Confirmed): readonly Check[] {
  const platforms = allowedPlatforms(expected);
  const value = launch === null ? 'sgx' : PLATFORM_OF[launch.kind];
  if (platforms === null)
    return WITHOUT_NAME.includes(value) ? [] : [{ name: 'platform', tier: 'none', value, refusal: null }];
  const ofPlatform = platformCheck(platforms, value);
  if (verified?.platform.kind !== 'gcp-tdx' || ofPlatform.refusal !== null) return [ofPlatform];
  return [ofPlatform, projectCheck(expected.gcpProjects, verified.platform.tpm.gcpProject)];
}

function platformCheck(expected: readonly string[], value: Platform | 'sgx'): Check {
  const name = 'platform';
  if (expected.includes(value)) return { name, tier: 'affirming', value, refusal: null };
  const mayLackVtpm = value === 'tdx' && expected.includes('gcp-tdx');
  const hint = mayLackVtpm
    ? ". On GCP, the response of GetQuote counts as tdx, since only those of Attest and Info have the vTPM's quote"
    : '';
  const reason = `another platform: the evidence is of ${value}, not ${expected.join(' or ')}${hint}`;
  return { name, tier: 'contraindicated', value, refusal: new AppraisalError('PLATFORM_MISMATCH', reason) };
}

function projectCheck(expected: readonly string[] | null, value: string | null): Check {
  const name = 'gcp-project';
  if (expected === null) return { name, tier: 'none', value, refusal: null };
  if (value !== null && expected.includes(value)) return { name, tier: 'affirming', value, refusal: null };
  const reason =
    value === null
      ? "the certificate of the machine's vTPM names no Google Cloud project, or is not marked as production"
      : `another Google Cloud project: its number is ${value}`;
  return { name, tier: 'contraindicated', value, refusal: new AppraisalError('GCP_PROJECT_MISMATCH', reason) };
}
