import { expect, it, onTestFinished, vi } from 'vitest';
import { watchServingKms } from '../../../src/kms/status/checks.ts';
import { Readiness } from '../../../src/kms/health/readiness.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueRootCa } from '../../../src/lib/x509/profiles.ts';
import { intelEnding } from '../../../src/verifier/collateral/published-endings.ts';
import { keys } from '../../support/kms/root-keys.ts';

const [DAY, MIB] = [86_400, 1024 * 1024];
const earlierCert = keys.rootCa.certificatePem;

function watched(maxAgeSeconds: number | null = null) {
  const state = { oldestSeconds: 0, firstEndSeconds: 30 * DAY, now: 1_800_000_000 };
  const audit = { problem: null, nextProblem: null, freeBytes: 1024 * MIB };
  const shown = new Map<string, string>();
  const readiness = new Readiness();
  const config = {
    enforceSelfAuthorization: true,
    attestation: { collateralCache: { refreshSeconds: 3600, maxAgeSeconds } },
  };
  watchServingKms(
    {
      readiness,
      config,
      withoutAmdList: new Set(),
      forecast: { ownProblem: () => null },
      policy: { assertUsable: async () => undefined, warnings: () => [] },
      sources: { state: () => state, time: { signedAt: 0 }, hasUnreadRevocations: () => false },
      endings: {
        ofVendors: () => [intelEnding(state.now + state.firstEndSeconds, maxAgeSeconds)],
        ofServers: () => [],
      },
      clock: () => state.now,
    } as never,
    {
      self: { checkRecent: async () => undefined, checkGate: async () => undefined },
      shown,
      earlierCert,
      audit,
    } as never,
  );
  const said = async (): Promise<string> =>
    (await readiness.report()).checks
      .flatMap(({ status, reason }) => (status === 'ok' ? [] : `${status}: ${reason}`))
      .join();
  return { state, audit, shown, said };
}

it.each([
  [8, null, ''],
  [6, null, 'warning: collateral ends soon'],
  [23 / 24, null, 'warning: collateral ends soon'],
  [-1, null, 'warning: collateral has ended, so machines of its kind are refused'],
  [1, 2 * DAY, ''],
  [0.4, 2 * DAY, 'warning: collateral ends soon'],
])('collateral with %d days left and a maximum age of %s', async (days, maxAge, expected) => {
  const { state, said } = watched(maxAge);
  state.firstEndSeconds = days * DAY;
  expect(await said()).toBe(expected);
});

it('warns of a certificate that could not be renewed, and fails once it has ended', async () => {
  const { state, shown, said } = watched();
  shown.set('root-ca', certificatePem(issueRootCa(keys.rpcKey, { notBefore: 0, notAfter: state.now + 20 * DAY })));
  expect(await said()).toBe('warning: a certificate ends soon');
  state.now += 21 * DAY;
  expect(await said()).toBe('failed: a certificate has ended');
});

it('warns of a disk that fills while the next file still fits', async () => {
  const { audit, said } = watched();
  audit.freeBytes = 63 * MIB;
  expect(await said()).toBe('warning: the disk of the audit log is nearly full');
});

it('warns for a day of a clock that was ahead, not for the length of the step', async () => {
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const { state, said } = watched();
  state.now += 700 * DAY;
  await said();
  state.now -= 700 * DAY;
  expect(await said()).toBe('warning: the clock was set back');
  vi.advanceTimersByTime(DAY * 1000 + 1);
  expect(await said()).toBe('');
});
