// Released programs decide by these sentences of a service, so today's services must go on saying them. Each pattern is
// written as a release has it. Never adapt one to a service.
import assert from 'node:assert/strict';
import { cpSync, writeFileSync } from 'node:fs';
import { basename, resolve } from 'node:path';
import type { TestContext } from 'node:test';
import { type Checkout, curl, readJson, type Untyped } from './checkout.ts';
import { rotate } from './fleet.ts';
import { AGENT, getKey, withDev, withKms } from './services.ts';

const UNSEEN_APP = 'cd'.repeat(20);

const post = async (url: string, body: object = {}): Promise<Untyped> =>
  JSON.parse(await curl(`${url} -d ${JSON.stringify(body)}`));
const admin = (keys: string, method: string, body?: object): Promise<Untyped> =>
  post(`--unix-socket ${keys}/admin.sock http://localhost/prpc/Admin.${method}?json`, body);
const hasOne = (texts: readonly string[], start: string): void =>
  assert.ok(
    texts.some((text) => text.startsWith(start)),
    `none begins with "${start}": ${JSON.stringify(texts)}`,
  );

export async function trySentences(t: TestContext, today: Checkout): Promise<void> {
  await withDev(today, { folder: 'dev', options: '' }, async ({ kmsUrl, appId }) => {
    await t.test('the SDKs since 0.3, and the agent and `audit` of 0.4: a method is missing', async () => {
      assert.equal((await post(`${AGENT}/Missing`)).error, 'Service not found: Missing');
      assert.equal((await post(`-k ${kmsUrl}/prpc/Missing?json`)).error, 'Service not found: Missing');
      assert.match((await admin('dev/kms-keys', 'Missing')).error, /^Service not found/);
    });
    await t.test('`fleet rotate --app` of 0.4: a new app epoch strands guests', async () => {
      // The boot flows before dstack 0.6.4 ask like this: under the temporary CA, and without a pin.
      const identity = '--cert dev/clients/app.pem --key dev/clients/app.key';
      assert.ok('k256_key' in (await post(`-k ${identity} ${kmsUrl}/prpc/GetAppKey?json`, { api_version: 1 })));
      const problemsOf = async (id: string): Promise<string[]> =>
        (await admin('dev/kms-keys', 'CheckAppEpoch', { app_id: id })).problems;
      hasOne(await problemsOf(appId), 'a new app epoch would probably strand');
      hasOne(await problemsOf(UNSEEN_APP), 'a new app epoch may strand');
    });
    await t.test('`fleet` of 0.4: the check of the audit log', async () => {
      const { checks } = await admin('dev/kms-keys', 'GetStatus');
      assert.ok(checks.some(({ name }: Untyped) => name === 'audit log'));
    });
    const filter = (path: string): boolean => !/^audit$|\.sock$|lock/.test(basename(path));
    cpSync('dev/kms-keys', 'behind', { recursive: true, filter });
    cpSync('dev/policy.json', 'behind.json');
    await tryReports(t, today);
    await tryReplicaBehind(t, today, kmsUrl);
  });
  await tryPolicyService(t, today);
  await t.test('`doctor` of 0.4: a simulated agent looks up no certificates', async () => {
    const lookup = (await today.load('NO_CERTIFICATES')).fetch();
    await assert.rejects(lookup, /certificates and revocation lists of the evidence cannot be looked up here/);
  });
}

/** Rotates the root of the development system, with a look at the report while the next root is registered. */
function tryReports(t: TestContext, today: Checkout): Promise<void> {
  return t.test("`fleet` and `kms epochs` of 0.4: the log's limits, and problems of applications", async () => {
    await rotate(today, 'dev');
    const root = JSON.parse(await today.dstack('kms epochs create --config dev/kms.toml --json'));
    const policy = readJson('dev/policy.json');
    policy.rootEpochs.push({ caPubkey: root.ca_pubkey, k256Pubkey: root.k256_pubkey });
    writeFileSync('dev/policy.json', JSON.stringify(policy));
    await admin('dev/kms-keys', 'Reload');
    const { problems, application_problems: ofApps, notes } = await admin('dev/kms-keys', 'ListRootEpochs');
    assert.ok(notes.includes('The audit log shows only the calls to this replica, so ask every replica.'), notes);
    // They tell the problems of the KMS itself by the sentences that are not in both lists.
    assert.notEqual(problems.length, 0);
    assert.deepEqual(
      problems.filter((text: string) => !ofApps.includes(text)),
      [],
    );
  });
}

function tryReplicaBehind(t: TestContext, today: Checkout, peer: string): Promise<void> {
  const core = {
    auth_api: { type: 'file', file: { path: resolve('behind.json') } },
    audit: { segment_mib: 1, peers: [peer] },
    require_session_binding: true,
  };
  return withKms(today, { keys: 'behind', core }, async (url) => {
    await t.test('`fleet --without` of 0.4: a problem with a peer begins with its URL', async () =>
      hasOne((await admin('behind', 'ListRootEpochs')).problems, `${peer} `),
    );
    await t.test('the agent, the KMS client and `doctor` of 0.4: the session is not bound', async () =>
      assert.match((await getKey(url, 'app')).error, /session is not bound/),
    );
  });
}

async function tryPolicyService(t: TestContext, today: Checkout): Promise<void> {
  const [listed, other] = ['11'.repeat(32), '22'.repeat(32)];
  const entry = { composeHashes: [listed], devices: [listed], launchTickets: [listed] };
  const kms = { mrAggregated: [listed], devices: [listed] };
  writeFileSync('served.json', JSON.stringify({ osImages: [listed], kms, apps: { [UNSEEN_APP]: entry } }));
  const hashes = ['mrAggregated', 'osImageHash', 'mrSystem', 'composeHash', 'deviceId', 'launchTicketHash'];
  const allowed = {
    ...Object.fromEntries(hashes.map((name) => [name, listed])),
    teeVariant: 'dstack-tdx',
    appId: UNSEEN_APP,
    instanceId: '',
    keyProviderInfo: '',
    tcbStatus: 'UpToDate',
    advisoryIds: [],
  };
  const address = `127.0.0.1:${await today.call('freePort', 0)}`;
  const ask = (path: string, change: object = {}): Promise<Untyped> =>
    post(`http://${address}/${path}`, { ...allowed, ...change });
  const reasons = (): Promise<void> =>
    t.test('every released KMS, and its Onboard page: the reasons of a policy service', async () => {
      assert.match((await ask('authorizeApp')).rejectionReason, /^root epoch not registered$/i);
      for (const [as, change, pattern] of [
        ['app', { launchTicketHash: other }, /^invalid launch ticket$/i],
        ['app', { appId: 'ef'.repeat(20) }, /^app not registered/i],
        ['app', { osImageHash: other }, /^os image/i],
        ['app', { composeHash: other }, /^compose hash/i],
        ['app', { deviceId: other }, /boot on this device$/i],
        ['kms', { mrAggregated: other }, /^aggregated mr/i],
        ['kms', { deviceId: other }, /boot on this device$/i],
      ] as const)
        assert.match((await ask(`bootAuth/${as}`, change)).reason, pattern);
    });
  await today.serving(
    `policy serve --policy served.json --listen ${address}`,
    (said) => said.includes(address),
    reasons,
  );
}
