// The files that releases store beside an audit log since 0.5.0. Their readers take a file that they cannot read for an
// absent one, so only the values show that it has opened.
import assert from 'node:assert/strict';
import { globSync, mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { mock } from 'node:test';
import type { Checkout } from './checkout.ts';
import type { Observer } from './fleet.ts';

const HOUR_MS = 3_600_000;
const USAGE = { written: 0, deleted: 0, kept: 10 ** 6, free: 10 ** 9 };

/** A log grows for a day. */
export async function writeGrowth(release: Checkout): Promise<void> {
  mkdirSync('growing');
  const measureGrowth = await release.load('measureGrowth');
  const log = { usage: USAGE };
  mock.timers.enable({ apis: ['setInterval'] });
  const growth = await measureGrowth('growing', log, null);
  for (let hour = 1; hour <= 24; hour++) {
    log.usage = { ...USAGE, written: hour * 500_000, deleted: hour * 100_000 };
    mock.timers.tick(HOUR_MS);
  }
  await growth.stop();
  mock.timers.reset();
}

export async function readLogCompanions(checkout: Checkout, observer: Observer): Promise<void> {
  const growth = await checkout.call('measureGrowth', 'growing', { usage: USAGE }, null);
  const { bytesPerDay, daysLeft } = growth.forecast();
  await growth.stop();
  observer.value('growth.json', { bytesPerDay: Number(bytesPerDay), daysLeft });

  for (const path of globSync('replicated/{audit,disks}/kms-c/**/summary')) {
    const summary = await checkout.call('loadSummary', dirname(path));
    assert.ok(summary, `${path} does not open`);
    observer.value(path, { facts: summary.facts.all, position: summary.position });
  }
  for (const path of globSync('replicated/audit/kms-c/**/verified.json'))
    observer.value(path, await checkout.call('verifiedPart', dirname(path), null));
}
