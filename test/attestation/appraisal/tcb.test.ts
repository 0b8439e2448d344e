import { expect, it } from 'vitest';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { graceOutlook } from '../../../src/attestation/appraisal/tcb-outlook.ts';
import { graceEnd, tcbClaims } from '../../../src/attestation/appraisal/tcb.ts';

const day = (date: string): number => Date.parse(date) / 1000;
const POLICY = { ...STRICT_POLICY, tcbGraceSeconds: 86_400 };
const UNDATED = { tcbDate: null, evaluationDataNumber: 1, behind: ['microcode'] };
const FACTS = { ...UNDATED, tcbDate: day('2026-01-01'), outOfDateSince: day('2027-01-01') };
const FINDING = { status: 'OutOfDate', advisoryIds: ['SA-1'], facts: FACTS, at: day('2027-01-03') };

it.each([
  [['UpToDate', 'ConfigurationNeeded'], '2027-01-02'],
  [['UpToDate'], '2026-01-02'],
])('under %j, the grace of a machine that also needs configuration ends on %s', (acceptedTcbStatuses, end) => {
  expect(graceEnd({ ...FINDING, status: 'OutOfDateConfigurationNeeded' }, { ...POLICY, acceptedTcbStatuses })).toBe(
    day(end),
  );
});

it('gives a status without a date no grace, even on a clock that was reset', () => {
  const tier = (tcbDate: number | null) =>
    tcbClaims({ ...FINDING, facts: { ...UNDATED, tcbDate }, at: 0 }, POLICY)[0]?.tier;
  expect([tier(0), tier(null)]).toEqual(['warning', 'contraindicated']);
});

it('says when the grace period ended, and once what is behind', () => {
  const [status, advisories] = tcbClaims(FINDING, POLICY);
  expect(status?.refusal?.message).toMatch(/ended on 2027-01-02; behind: microcode$/);
  expect(advisories?.refusal?.message).toMatch(/not accepted: SA-1$/);
});

it.each([
  [null, 'none'],
  [[], 'affirming'],
  [['SA-1'], 'contraindicated'],
])('the advisories %j are %s, and the outlook repeats them', (advisoryIds, tier) => {
  const finding = { ...FINDING, advisoryIds };
  expect(tcbClaims(finding, POLICY)[1]?.tier).toBe(tier);
  expect(graceOutlook(finding, POLICY)).toMatchObject({ advisoryIds: advisoryIds ?? [], refusedAt: day('2027-01-02') });
});
