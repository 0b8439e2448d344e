import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { appraisalTable } from '../../../src/kms/config/appraisal-config.ts';
import { kmsAttestationTable, snpProblems } from '../../../src/kms/config/sev-snp-rules.ts';

const MINIMUM = { sev_snp_tcb_requirements_file: join(mkdtempSync(join(tmpdir(), 'snp-')), 'minimum.json') };
writeFileSync(
  MINIMUM.sev_snp_tcb_requirements_file,
  '[{"cpuid":"00a00f11","bootloader":1,"tee":0,"snp":9,"microcode":1}]',
);
afterAll(() => rmSync(dirname(MINIMUM.sev_snp_tcb_requirements_file), { recursive: true }));

const OUT_OF_DATE = { accepted_tcb_statuses: ['UpToDate', 'OutOfDate'] };

it.each<[string, isOpen: boolean, attestation: object, appraisal: object, refused: string[]]>([
  ['open with a minimum', true, MINIMUM, {}, []],
  ['open without a minimum', true, {}, {}, ['sev_snp_key_release']],
  ['open beside OutOfDate', true, MINIMUM, OUT_OF_DATE, ['appraisal.accepted_tcb_statuses']],
  ['shut', false, {}, OUT_OF_DATE, []],
])('judges a gate that is %s', (_, isOpen, attestation, appraisal, refused) => {
  const problems = snpProblems({
    sev_snp_key_release: isOpen,
    attestation: kmsAttestationTable.parse(attestation),
    appraisal: appraisalTable.parse(appraisal),
  });
  expect([...problems].map(([key]) => key)).toEqual(refused);
});

it("AMD's revocation list is demanded by default", () => {
  expect(kmsAttestationTable.parse({}).insecure_skip_amd_revocation).toBe(false);
});
