import { expect, it } from 'vitest';
import { AGENT_ROWS, inAgentsFile, svidOf } from '../support/endings/agents.ts';
import { DAY } from '../support/endings/scene.ts';
import { answersOf, END } from '../support/endings/vendors.ts';

const SETTLED = { timeout: 20_000, interval: 100 };
const HEALTHY = { status: 200, healthy: true, unhealthy: [], error: '' };

it.for(AGENT_ROWS)(
  '%s: a healthy agent warns before its end, the cause shows after it, and the renewal helps',
  { timeout: 90_000 },
  async ([kind, setUp]) => {
    const { guest, now, use, refusal, approach, end, renew } = await setUp();
    const outcome = (): Promise<string> =>
      use().then(
        () => 'served',
        (error: Error) => error.message,
      );
    const health = (): Promise<unknown> => guest.health();
    const logged = (): readonly unknown[] => guest.warnings.flatMap(({ concern }) => concern ?? []);
    const warningTime = async (): Promise<number> => {
      const text = await guest.metrics();
      const value = (name: string): number =>
        Number(new RegExp(`^dstack_end_${name}_seconds\\{kind="${kind}".*\\} (.*)$`, 'm').exec(text)?.[1]);
      return value('timestamp') - value('lead');
    };
    const key = await guest.ask('/GetKey', { path: 'a' });

    await expect.poll(outcome, SETTLED).toBe('served');
    await approach?.();
    // The log does not wait for somebody to ask.
    await expect.poll(logged, SETTLED).toEqual([`${kind}-ending`]);
    expect(await health()).toEqual({ ...HEALTHY, concerns: [`${kind}-ending`] });
    expect(await warningTime()).toBeLessThan(now());
    expect(await outcome()).toBe('served');

    await end();
    await expect.poll(outcome, SETTLED).toMatch(refusal);
    expect(await health()).toEqual({ ...HEALTHY, concerns: [`${kind}-ended`] });
    expect(await guest.ask('/GetKey', { path: 'a' })).toEqual(key);
    expect(logged().filter((concern) => concern === `${kind}-ended`)).toHaveLength(1);

    await renew();
    await expect.poll(outcome, SETTLED).toBe('served');
    await expect.poll(health, SETTLED).toEqual(HEALTHY);
    expect(await warningTime()).toBeGreaterThan(now());
  },
);

it.for([false, true])(
  'a running agent needs collateral for certificates only with session binding: %s',
  { timeout: 60_000 },
  async (binds) => {
    const { guest, end, renew } = await inAgentsFile('tdx', answersOf({ intel: END - 30 * DAY }), {
      bind_session: binds,
    });
    const outcome = (): Promise<string> =>
      guest.ask('/GetTlsKey', { subject: 'a' }).then(
        () => 'served',
        () => 'refused',
      );
    expect(await outcome()).toBe('served');
    await end();
    await expect.poll(outcome, SETTLED).toBe(binds ? 'refused' : 'served');
    await renew();
    await expect.poll(outcome, SETTLED).toBe('served');
  },
);

it("the end of AMD's revocation list stops no agent, and is no concern", { timeout: 60_000 }, async () => {
  const { guest, use, end } = await inAgentsFile('sev-snp', answersOf({ amd: END }));
  await end();
  expect(await use()).toHaveProperty('key');
  expect(await guest.health()).toEqual(HEALTHY);
});

it('a short-lived SVID is no concern while it is fresh', { timeout: 60_000 }, async () => {
  const { guest } = await svidOf(600);
  await expect.poll(() => guest.metrics(), SETTLED).toContain('dstack_end_lead_seconds{kind="svid",of=""} 150\n');
  expect(await guest.health()).toEqual(HEALTHY);
});
