import { expect, it, vi } from 'vitest';
import { VerificationClock } from '../../../src/verifier/collateral/verification-clock.ts';

it.each([
  [999, 1000, false],
  [1300, 1300, false],
  [1301, 1301, true],
])('at 1000, a signed %i makes the time %i, and warns once: %s', (signedAt, now, warns) => {
  const warn = vi.fn();
  const time = new VerificationClock(() => 1000, { warn });
  for (const date of [signedAt, signedAt, signedAt - 1, Number.NaN]) time.advance(date);
  expect([time.now(), time.signedAt]).toEqual([now, signedAt]);
  expect(warn.mock.calls).toEqual(warns ? [[{ signedAt: '1970-01-01T00:21:41.000Z' }, expect.any(String)]] : []);
});

it.each([
  [1000, [1000]],
  [1001, [1000, 1001]],
])('a verdict that fetches collateral of %i is made at %j', async (signedAt, expected) => {
  for (const isRefused of [false, true]) {
    const time = new VerificationClock(() => 1000, { warn() {} });
    const times: number[] = [];
    const judged = time.judging(async () => {
      times.push(time.now());
      time.advance(signedAt);
      if (isRefused) throw new Error(String(times.at(-1)));
      return String(times.at(-1));
    });
    expect(await judged.catch(String)).toBe(`${isRefused ? 'Error: ' : ''}${signedAt}`);
    expect(times).toEqual(expected);
  }
});

it('has a guarded verifier judge the same evidence again at the later date', async () => {
  const time = new VerificationClock(() => 1000, { warn() {} });
  const verify = vi.fn(async () => {
    const error = new Error(`refused at ${time.now()}`);
    time.advance(1001);
    throw error;
  });
  const given = [{} as never] as const;
  await expect(time.guarding({ verify }).verify(...given)).rejects.toThrow('refused at 1001');
  expect(verify.mock.calls).toEqual([given, given]);
});
