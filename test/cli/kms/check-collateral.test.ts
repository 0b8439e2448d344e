import { expect, it, onTestFinished, vi } from 'vitest';
import { tryCollateral } from '../../../src/cli/kms/check/collateral.ts';
import { vendors } from '../../support/cli/doctor.ts';
import { configOf, createWorkspace, NOW } from '../../support/development-kms.ts';

it.each([
  [-3, 'failed', 'so the clock is wrong'],
  [0, 'ok', 'can be read'],
  [25, 'warning', 'ends at'],
  [31, 'failed', 'TDX machines are refused'],
])('after %i days, kms check says of a collateral file: %s, %s', async (days, status, says) => {
  const config = configOf(createWorkspace());
  vi.useFakeTimers({ toFake: ['Date'], now: (NOW + days * 86_400) * 1000 });
  onTestFinished(() => void vi.useRealTimers());
  expect(await Promise.all(tryCollateral(config))).toMatchObject([{ status, says: expect.stringContaining(says) }]);
});

it('kms check refuses a service whose collateral is older than the configured age', async () => {
  const config = configOf(createWorkspace());
  const collateralCache = { ...config.attestation.collateralCache, maxAgeSeconds: 3600 };
  const pccsUrls = [await vendors(NOW - 86_400)];
  const attestation = { ...config.attestation, collateralFile: null, pccsUrls, collateralCache };
  expect(await Promise.all(tryCollateral({ ...config, attestation }))).toMatchObject([
    { status: 'failed', says: 'delivers collateral that is older than the configured 3600 s' },
  ]);
});
