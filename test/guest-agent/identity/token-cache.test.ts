import { setImmediate as settled } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { TokenCache } from '../../../src/guest-agent/identity/token-cache.ts';
import { ServiceError } from '../../../src/lib/errors/service-error.ts';
import { SILENT } from '../../../src/lib/log/log.ts';

/** A cache on simulated clocks, in seconds. The KMS has quite another time, unless it is set. Its tokens last 300 seconds. */
function simulate() {
  const world = {
    now: 0,
    wallAhead: 0,
    kmsAhead: 1e9,
    rootEpoch: 0,
    asked: 0,
    kms: 'up' as 'up' | 'down' | 'refusing' | 'silent',
  };
  const bundle = async () => {
    if (world.kms === 'silent') await new Promise(() => undefined);
    if (world.kms === 'down') throw new ServiceError('NOT_READY', 'down');
    return { rootEpoch: world.rootEpoch, timestamp: 1e9 + world.now + world.kmsAhead };
  };
  const issue = async (audiences: readonly string[]) => {
    const token = `${audiences.join('+')} ${++world.asked}`;
    const { rootEpoch, timestamp } = await bundle();
    if (world.kms === 'refusing') throw new ServiceError('MEASUREMENT_NOT_FOUND', 'refused');
    return { spiffeId: '', token, rootEpoch, issuedAt: timestamp, expiresAt: timestamp + 300 };
  };
  const cache = new TokenCache({
    issuer: { issue, bundle },
    longestPauseMs: 4_000,
    timing: { now: () => world.now * 1000, random: () => 1, sleep: () => settled() },
    clock: () => 1e9 + world.now + world.wallAhead,
    log: SILENT,
  });
  const at = (now: number, ...audiences: string[]): Promise<string> => {
    world.now = now;
    return cache.get(audiences.length === 0 ? ['a'] : audiences).then(
      ({ token }) => token,
      (error: Error) => error.message,
    );
  };
  return { world, at };
}

it('asks once for all who want the same audiences, and again at half time', async () => {
  const { at } = simulate();
  expect(await Promise.all([at(0), at(0, 'a', 'a'), at(0, 'a', 'b')])).toEqual(['a 1', 'a 1', 'a+b 2']);
  expect([await at(148), await at(150), await at(298)]).toEqual(['a 1', 'a 3', 'a 3']);
});

it.each([
  ['was paused', 1, 400],
  ['had its clock set back', 400, -1000],
])('gives no old token after the machine %s', async (_, now, wallAhead) => {
  const { world, at } = simulate();
  await at(0);
  Object.assign(world, { wallAhead, kms: 'down' });
  expect(await at(now)).toBe('down');
});

it('bridges an outage while the token has a tenth of its life left', async () => {
  const { world, at } = simulate();
  await at(0);
  world.kms = 'down';
  expect([await at(200), await at(268), await at(270)]).toEqual(['a 1', 'a 1', 'down']);
  world.kms = 'up';
  expect(await at(280)).toMatch(/^a [2-9]$/);
});

it('does not keep a caller waiting for a silent KMS while the old token will do', async () => {
  const { world, at } = simulate();
  await at(0);
  world.kms = 'silent';
  expect([await at(200), await at(210), world.asked]).toEqual(['a 1', 'a 1', 2]);
});

it('replaces the token of a retired root within 15 seconds, and keeps it while the KMS gives no other', async () => {
  const { world, at } = simulate();
  await at(0);
  world.rootEpoch = 1;
  expect([await at(14), await at(15), await at(40)]).toEqual(['a 1', 'a 2', 'a 2']);
  for (const kms of ['down', 'silent'] as const) {
    Object.assign(world, { rootEpoch: 2, kms });
    expect(await at(world.now + 20)).toBe('a 2');
  }
});

it.each([3600, -200, -600])(
  'replaces a token from a KMS that was %i seconds ahead, once that is corrected',
  async (kmsAhead) => {
    const { world, at } = simulate();
    world.kmsAhead = kmsAhead;
    expect([await at(0), await at(20)]).toEqual(['a 1', 'a 1']);
    world.kmsAhead = 0;
    expect([await at(40), await at(60)]).toEqual(['a 2', 'a 2']);
    world.kmsAhead = kmsAhead;
    expect(await at(80)).toBe('a 2');
  },
);

it('forgets the token when the KMS refuses', async () => {
  const { world, at } = simulate();
  await at(0);
  world.kms = 'refusing';
  expect(await at(200)).toBe('refused');
  world.kms = 'down';
  expect(await at(210)).toBe('down');
});

it('pauses longer after each failure, up to its limit', async () => {
  const { world, at } = simulate();
  world.kms = 'down';
  const asked = [];
  for (let now = 0; now < 12; now++) {
    const before = world.asked;
    await at(now);
    if (world.asked > before) asked.push(now);
  }
  expect(asked).toEqual([0, 1, 3, 7, 11]);
});

it('keeps 64 tokens, and fetches 16 at a time', async () => {
  const { world, at } = simulate();
  for (let n = 0; n <= 64; n++) await at(0, `n${n}`);
  expect([await at(0, 'n1'), await at(0, 'n0')]).toEqual(['n1 2', 'n0 66']);
  world.kms = 'silent';
  for (let n = 0; n < 16; n++) void at(0, `s${n}`);
  expect([await at(0, 'more'), await at(0, 'n1')]).toEqual([expect.stringContaining('16 other audiences'), 'n1 2']);
});
