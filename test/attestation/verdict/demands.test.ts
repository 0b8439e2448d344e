import { expect, it } from 'vitest';
import { WAIVERS } from '../../../src/attestation/verdict/accepted-names.ts';
import type { Asked } from '../../../src/attestation/verdict/rows.ts';
import { unmetDemands, withUnmet } from '../../../src/attestation/verdict/demands.ts';
import type { Check } from '../../../src/attestation/verdict/verdict.ts';
import { check, checksWith, failed } from '../../support/verifier/checks.ts';

const refusals = (changed: Check[], accepted: readonly string[] = [], asked: Asked = 'challenge') =>
  withUnmet(checksWith(changed), unmetDemands({ checks: checksWith(changed), details: {} }, accepted, asked))
    .filter(({ tier }) => tier === 'contraindicated')
    .map(({ refusal }) => refusal?.code);
const on = (hardware: string): Check => check('hardware', 'affirming', hardware);
const OLD = check('report-data', 'none');

it.each<[string, Check[], string]>([
  ['simulated', [check('vendor-root', 'warning')], 'SIMULATED_HARDWARE'],
  ['unchecked-firmware', [on('dstack-amd-sev-snp'), check('tcb-status', 'none')], 'TCB_STATUS_NOT_ACCEPTED'],
  ['unchecked-revocation', [check('revocation', 'none')], 'COLLATERAL_UNAVAILABLE'],
  ['nitro-tpm', [check('debug-disabled', 'none')], 'WARNING_NOT_ACCEPTED'],
  ['forwarded', [check('connection', 'warning')], 'CONNECTION_NOT_ATTESTED'],
  ['forwarded', [check('connection', 'none', 'key-not-attested')], 'CONNECTION_NOT_ATTESTED'],
  ['forwarded', [check('connection', 'none', 'plain-http')], 'CONNECTION_NOT_ATTESTED'],
  ['ingress', [check('connection', 'warning', 'key-of-ingress')], 'CONNECTION_NOT_ATTESTED'],
  ['recording', [OLD], 'EXPECTATION_MISSING'],
  ['any-application', [check('compose-hash', 'none')], 'EXPECTATION_MISSING'],
  ['any-os-image', [check('os-image-hash', 'none')], 'EXPECTATION_MISSING'],
  ['unpinned-kms', [check('kms-root', 'warning', 'c5')], 'EXPECTATION_MISSING'],
  ['unpinned-kms', [check('kms-root', 'warning')], 'EXPECTATION_MISSING'],
  ['unpinned-kms', [check('kms-root', 'warning', 'local-provider')], 'EXPECTATION_MISSING'],
  ['root-keys', [OLD, check('binding', 'affirming', 'KMS root keys')], 'EXPECTATION_MISSING'],
  ['certificate-key', [OLD, check('binding', 'affirming', 'certificate key')], 'EXPECTATION_MISSING'],
  ['development-image', [check('image-type', 'warning')], 'WARNING_NOT_ACCEPTED'],
  ['unencrypted-disk', [check('storage-encrypted', 'warning')], 'WARNING_NOT_ACCEPTED'],
])('%s is accepted by its own name, and by no other', (waiver, changed, code) => {
  expect(refusals(changed, [waiver])).toEqual([]);
  expect(
    refusals(
      changed,
      WAIVERS.filter((other) => other !== waiver),
    ),
  ).toEqual([code]);
});

it.each([
  ['platform', 'none', 'PLATFORM_MISMATCH'],
  ['gcp-project', 'none', 'EXPECTATION_MISSING'],
  ['os-image-hash', 'warning', 'WARNING_NOT_ACCEPTED'],
  ['page-removal-hidden', 'warning', 'WARNING_NOT_ACCEPTED'],
] as const)('no name accepts %s with the tier %s', (name, tier, code) => {
  expect(refusals([check(name, 'affirming')])).toEqual([]);
  expect(refusals([check(name, tier)], WAIVERS)).toEqual([code]);
});

it('refuses matching report data that the verifier did not choose', () => {
  expect([refusals([], [], 'report data'), refusals([], [], 'nothing')]).toEqual([[], ['EXPECTATION_MISSING']]);
});

it.each<[string, Check[]]>([
  ['an enclave without a compose file', [on('dstack-nitro-enclave'), check('compose-hash', 'none')]],
  ['firmware that the appraisal has accepted', [check('tcb-status', 'warning'), check('advisories', 'warning')]],
  [
    'checks that are optional',
    [
      check('image-type', 'none'),
      check('connection', 'none', 'not-seen'),
      check('kms-root', 'none'),
      check('app-id', 'none'),
    ],
  ],
  ["the verifier's own choices", [check('gpus', 'warning'), check('certificate', 'warning'), check('time', 'warning')]],
  ['the debug mode of no machine', [check('hardware', 'none'), check('debug-disabled', 'none')]],
])('has nothing against %s', (_, changed) => {
  expect(refusals(changed)).toEqual([]);
});

it('hides no refusal behind a demand', () => {
  expect(refusals([failed('compose-hash', '', 'COMPOSE_HASH_MISMATCH')])).toEqual(['COMPOSE_HASH_MISMATCH']);
  expect(refusals([failed('hardware'), OLD])).toEqual(['DEBUG_MODE']);
});
