import { describe, expect, test } from 'vitest';
import { judgeQuote } from '../../../src/attestation/appraisal/bare.ts';
import { type AppraisalPolicy, STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { BASE_MODULE, isvLevel, level, NOW } from '../../support/attestation/mini-platform.ts';
import { type Case, outcomeOf, svns, verify } from '../../support/attestation/quote-case.ts';

const DAY = 86_400;
const seconds = (day: string): number => Date.parse(day) / 1000;
const accepts = (given: Case, policy: Partial<AppraisalPolicy>, at = NOW): boolean =>
  judgeQuote(verify(given), at, { ...STRICT_POLICY, ...policy }).accepted;

/** A TD on module 3, whose SVN is up to date from 4 on. The platform level asks for 5, 0, 2 as Intel's do. */
function td(atLaunch: number, now: number, status = 'UpToDate', microcode = 2): Case {
  const tcbLevels = [isvLevel(4), isvLevel(3, 'OutOfDate'), isvLevel(2, 'Revoked')];
  const body = (bytes: Buffer): void => {
    bytes.set([atLaunch, 3, microcode]);
    bytes.set([now, 3, microcode], 584);
  };
  return {
    quote: { version: 5, body },
    level: { tdx: svns(5).with(2, 2), status },
    tcb: { tdxModuleIdentities: [{ id: 'TDX_03', ...BASE_MODULE, tcbLevels }] },
  };
}

describe('the status of a TD', () => {
  test.each([
    [4, 4, 'UpToDate', 'UpToDate'],
    [3, 3, 'SWHardeningNeeded', 'OutOfDate'],
    [3, 3, 'ConfigurationNeeded', 'OutOfDateConfigurationNeeded'],
    [3, 3, 'ConfigurationAndSWHardeningNeeded', 'OutOfDateConfigurationNeeded'],
    [3, 4, 'UpToDate', 'TDRelaunchAdvised'],
    [3, 4, 'ConfigurationNeeded', 'TDRelaunchAdvisedConfigurationNeeded'],
    [3, 4, 'OutOfDate', 'OutOfDate'],
  ])('module SVN %i at launch and %i now, platform %s: %s', (atLaunch, now, platform, status) => {
    expect(verify(td(atLaunch, now, platform)).status).toBe(status);
  });

  test('a relaunch does not cure an old quoting enclave', () => {
    expect(verify({ ...td(3, 4), qe: { tcbLevels: [isvLevel(4, 'OutOfDate')] } }).status).toBe('OutOfDate');
  });

  test.each([
    ['revoked now', td(4, 2), 'TCB_REVOKED'],
    ['revoked at launch', td(2, 4), 'TCB_REVOKED'],
    ['below every level now', td(4, 1), 'TDX_MODULE_TCB_LEVEL_NOT_FOUND'],
    ['component 2 too low', td(4, 4, 'UpToDate', 1), 'TCB_LEVEL_NOT_FOUND'],
    ['no identity to judge component 0', { ...td(4, 4), tcb: {} }, 'TCB_LEVEL_NOT_FOUND'],
    ['a level with a status that only quotes have', td(4, 4, 'TDRelaunchAdvised'), 'TCB_INFO_MALFORMED'],
  ])('refused: %s', (_, given, code) => {
    expect(outcomeOf(given)).toBe(code);
  });

  test('accepting OutOfDate includes TDRelaunchAdvised, and nothing else', () => {
    expect(accepts(td(3, 4), {})).toBe(false);
    expect(accepts(td(3, 4), { acceptedTcbStatuses: ['OutOfDate'] })).toBe(true);
    expect(accepts(td(3, 4, 'ConfigurationNeeded'), { acceptedTcbStatuses: ['OutOfDate'] })).toBe(false);
    expect(accepts(td(3, 3), { acceptedTcbStatuses: ['TDRelaunchAdvised'] })).toBe(false);
  });
});

describe('a grace period of 30 days, with levels as old as those of Intel', () => {
  const grace = { tcbGraceSeconds: 30 * DAY };
  /** The collateral is of 2027-01-14. */
  const behind = (own: string, next: string, status = 'OutOfDate'): Case => ({
    tcb: {
      tcbLevels: [
        { ...level({ pcesvn: 12 }), tcbDate: `${next}T00:00:00Z` },
        { ...level({ status }), tcbDate: `${own}T00:00:00Z` },
      ],
    },
  });

  test.each([
    ['a year after the next recovery in standard collateral', '2025-08-13', '2026-01-10', '2027-01-10'],
    ['with the next recovery in early collateral', '2026-08-13', '2027-01-10', '2027-01-10'],
    ['long ago for a level that missed several recoveries', '2018-01-04', '2026-01-10', '2019-10-06'],
  ])('begins %s', (_, own, next, since) => {
    const end = seconds(since) + 30 * DAY;
    expect([end, end + 1].map((at) => accepts(behind(own, next), grace, at))).toEqual([true, false]);
  });

  test('does not excuse a configuration that was refused before', () => {
    const given = behind('2025-08-13', '2026-01-10', 'OutOfDateConfigurationNeeded');
    expect(accepts(given, grace)).toBe(false);
    expect(accepts(given, { ...grace, acceptedTcbStatuses: ['ConfigurationNeeded'] })).toBe(true);
  });

  test('is that of the component that has been out of date longest', () => {
    const qe = { tcbLevels: [isvLevel(5), { ...isvLevel(4, 'OutOfDate'), tcbDate: '2023-08-09T00:00:00Z' }] };
    expect(accepts({ ...behind('2025-08-13', '2026-01-10'), qe }, grace)).toBe(false);
  });
});
