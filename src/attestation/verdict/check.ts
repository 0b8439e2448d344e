import type { Check, CheckName, Refusal } from './verdict.js';

const NAMES: readonly CheckName[] = [
  'hardware',
  'debug-disabled',
  'page-removal-hidden',
  'tcb-status',
  'advisories',
  'tcb-evaluation-number',
  'image-measured',
  'application-measured',
  'measurements-listed',
  'binding',
  'report-data',
  'app-id',
  'compose-hash',
  'os-image-hash',
  'gpus',
];

/** The checks of evidence that did not verify: nothing it says was checked. */
export function checksOfUnverified(refusal: Refusal): readonly Check[] {
  return checksWithOnly({ name: 'hardware', tier: 'contraindicated', value: null, refusal });
}

/** All checks, of which only this one was made. */
export function checksWithOnly(check: Check): readonly Check[] {
  return NAMES.map((name) => (name === check.name ? check : { name, tier: 'none', value: null, refusal: null }));
}
