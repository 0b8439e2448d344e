import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { PolicyService } from '../../test/support/policy-service.ts';
import { readJson, type Releases } from './checkout.ts';
import { DEV, getKey, renewForBoot, withKms } from './services.ts';

/** One replica of each release under one policy service. Whichever names the other, both refuse an epoch that one has left. */
export async function tryMixedReplicas(t: TestContext, { release, today }: Releases): Promise<void> {
  await renewForBoot(release, DEV);
  const { rootEpochHash } = readJson('about.json');
  const service = Object.assign(new PolicyService(), { rootEpoch: 1, rootEpochHash });
  const core = { auth_api: { type: 'webhook', webhook: { url: await service.start() } } };
  t.after(() => service.stop());

  const goBack = async (serving: string, other: string): Promise<void> => {
    // A released replica uses each answer of its policy or a peer for a second.
    await new Promise((resolve) => setTimeout(resolve, 1_100));
    service.appEpoch += 10;
    assert.equal((await getKey(serving, 'app')).app_epoch, service.appEpoch);
    service.appEpoch--;
    assert.match((await getKey(other, 'app')).error, /went back from app epoch/);
  };
  for (const [name, named, naming] of [
    ['newer', release, today],
    ['older', today, release],
  ] as const)
    await t.test(`the ${name} one names the other`, () => {
      for (const keys of [`${name}-a`, `${name}-b`]) cpSync('rotated', keys, { recursive: true });
      return withKms(named, { keys: `${name}-a`, core }, (a) =>
        withKms(naming, { keys: `${name}-b`, core: { ...core, audit: { segment_mib: 1, peers: [a] } } }, async (b) => {
          await goBack(a, b);
          await goBack(b, a);
        }),
      );
    });
}
