import { expect, it, onTestFinished, vi } from 'vitest';
import { tryCollateral } from '../../../src/cli/kms/check/collateral.js';
import { configOf, createWorkspace, NOW } from '../../support/development-kms.js';

it.each([
  [0, 'ok', 'can be read'],
  [25, 'warning', 'ends at'],
  [31, 'failed', 'TDX machines are refused'],
])('after %i days, kms check says of a collateral file: %s, %s', async (days, status, says) => {
  const config = configOf(createWorkspace());
  vi.useFakeTimers({ toFake: ['Date'], now: (NOW + days * 86_400) * 1000 });
  onTestFinished(() => void vi.useRealTimers());
  expect(await Promise.all(tryCollateral(config))).toMatchObject([{ status, says: expect.stringContaining(says) }]);
});
