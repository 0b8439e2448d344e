import type { Check, CheckName } from '../../../src/attestation/verdict/verdict.ts';
import { AppraisalError } from '../../../src/lib/errors/appraisal-error.ts';

export const check = (name: CheckName, tier: Check['tier'], value: Check['value'] = null): Check => ({
  name,
  tier,
  value,
  refusal: null,
});

export const failed = (name: CheckName, message = 'why', code: AppraisalError['code'] = 'DEBUG_MODE'): Check => ({
  ...check(name, 'contraindicated'),
  refusal: new AppraisalError(code, message),
});

const SOUND = [
  check('hardware', 'affirming', 'dstack-tdx'),
  check('debug-disabled', 'affirming', true),
  check('tcb-status', 'affirming', 'UpToDate'),
  check('advisories', 'affirming', []),
  check('application-measured', 'affirming', true),
  check('report-data', 'affirming', 'da'),
  check('compose-hash', 'affirming', 'c0'),
  check('os-image-hash', 'affirming', '05'),
];

/** The checks of a real TDX machine that a verdict accepts, with these in their places. */
export function checksWith(changed: readonly Check[]): readonly Check[] {
  return [...new Map([...SOUND, ...changed].map((one) => [one.name, one])).values()];
}
