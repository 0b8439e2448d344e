// Since 0.5.0, served-epochs.json also has the records in which a peer is ahead.
import assert from 'node:assert/strict';
import { cpSync, rmSync } from 'node:fs';
import { resolve } from 'node:path';
import { type Checkout, readJson } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { getKey, withKms } from './services.ts';

const SYSTEM = 'fleet';
const KEYS = 'behind-peer';

/** A replica whose policy lacks the mark of a leak learns of that leak from its peer. */
export async function writePeerRecords(release: Checkout): Promise<void> {
  for (const keys of ['ahead', KEYS]) cpSync(`${SYSTEM}/kms-keys`, keys, { recursive: true });
  rmSync(`${KEYS}/audit`, { recursive: true });
  cpSync(`${SYSTEM}/policy.json`, 'ahead.json');
  // Only the client `app` has called GetKey.
  const releases = (await release.dstack('audit export ahead/audit')).trim().split('\n');
  const { appId } = releases.map((line) => JSON.parse(line)).find((one) => one.release === 'GetKey');
  await release.dstack(`policy leaked --app-id ${appId} --to 1 --policy ahead.json`);
  const core = { auth_api: { type: 'file', file: { path: resolve('ahead.json') } } };
  await withKms(release, { system: SYSTEM, keys: 'ahead', core }, async (peer) => {
    await getKey(peer, 'app', {}, SYSTEM);
    const audit = { segment_mib: 1, peers: [peer] };
    await withKms(release, { system: SYSTEM, keys: KEYS, core: { audit } }, async (url) =>
      assert.ok((await getKey(url, 'app', {}, SYSTEM)).code),
    );
  });
  assert.ok(readJson(`${KEYS}/served-epochs.json`).peers[0].leak);
  for (const name of ['ahead', 'ahead.json']) rmSync(name, { recursive: true });
}

/** The peer is gone and the policy allows the application, so only the stored record refuses it. */
export async function readPeerRecords(checkout: Checkout, observer: Observer): Promise<void> {
  const { record } = await checkout.call('readServedRecord', { certDir: KEYS, persist: true, audit: {} });
  observer.value("the peers' records", record.peers);
  await withKms(checkout, { system: SYSTEM, keys: KEYS, core: {} }, async (url) => {
    for (const client of ['app', 'other-app']) {
      const { key, code } = await getKey(url, client, {}, SYSTEM);
      observer.value(`under the peers' records, ${client}`, key ?? code);
    }
  });
}
