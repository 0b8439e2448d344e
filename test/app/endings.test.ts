import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { GREATEST_LEADS } from '../../src/lib/x509/ending.ts';
import { AGENT_ROWS } from '../support/endings/agents.ts';
import { DAY, HOUR, metricsOf } from '../support/endings/scene.ts';
import { SERVER_ROWS } from '../support/endings/servers.ts';
import { VENDOR_ROWS } from '../support/endings/vendors.ts';
import { requirePostgres } from '../support/postgres.ts';

const ROWS = [...VENDOR_ROWS, ...SERVER_ROWS];
const SETTLED = { timeout: 20_000, interval: 100 };

it("the manual's table has each kind with its lead, and each kind moves past its end in a test", () => {
  const page = readFileSync(new URL('../../docs/guides/renewals.md', import.meta.url), 'utf8');
  const table = Array.from(
    page.matchAll(/^\| `([a-z-]+)` \|.*?\| (\d+) (days|hours) \|/gm),
    ([, kind, count, unit]) => [kind, Number(count) * (unit === 'days' ? DAY : HOUR)],
  );
  expect(Object.fromEntries(table)).toEqual(GREATEST_LEADS);
  expect(new Set([...ROWS, ...AGENT_ROWS].map(([kind]) => kind))).toEqual(new Set(Object.keys(GREATEST_LEADS)));
});

it.for(ROWS)(
  '%s, %s: a warning before its end, the cause after it, and keys after the renewal',
  { timeout: 90_000 },
  async ([kind, , setUp], context) => {
    if (kind.startsWith('database')) requirePostgres(context);
    const { kms, key, metrics = () => metricsOf(kms), before, after, refusal, end, renew } = await setUp();
    const outcome = (): Promise<unknown> => key().catch((error: Error) => error.message);
    const complaints = async (): Promise<readonly string[]> => (await outcome(), kms.complaints());
    /** The earliest time from which on the alert fires. */
    const alertTime = async (): Promise<number> => {
      const text = await metrics();
      const values = (name: string): number[] =>
        Array.from(
          text.matchAll(new RegExp(`^dstack_end_${name}_seconds\\{kind="${kind}".*\\} (.*)$`, 'gm')),
          ([, value]) => Number(value),
        );
      const leads = values('lead');
      expect(leads).not.toEqual([]);
      return Math.min(...values('timestamp').map((time, at) => time - Number(leads[at])));
    };
    const now = (): number => Number(kms.overrides.clock?.());

    const served = await key();
    await expect.poll(complaints, SETTLED).toContainEqual(expect.stringMatching(before));
    expect((await kms.complaints()).filter((text) => !text.startsWith('warning'))).toEqual([]);
    await expect.poll(alertTime, SETTLED).toBeLessThan(now());

    await end();
    if (refusal !== null) await expect.poll(outcome, SETTLED).toEqual(expect.stringMatching(refusal));
    await expect.poll(complaints, SETTLED).toContainEqual(expect.stringMatching(after));

    await renew();
    await expect.poll(outcome, SETTLED).toEqual(served);
    await expect.poll(complaints, SETTLED).toEqual([]);
    expect(await alertTime()).toBeGreaterThan(now());
  },
);
