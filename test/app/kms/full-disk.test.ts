import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { saveLogs } from '../../../src/cli/audit/fetch-logs.ts';
import { acknowledge } from '../../../src/cli/kms/acknowledge.ts';
import { DstackKms } from '../../../src/client/dstack-kms.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { createDevelopmentCollateralGetter } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { NO_SOURCES } from '../../../src/attestation/sources.ts';
import { DSTACK } from '../../support/bin/command.ts';
import { attestedClient, clock, machineOf, SEED, testApp } from '../../support/development-kms.ts';
import { keepGrowth, recordReleases } from '../../support/kms/record-releases.ts';
import { Replica, stopAll } from '../../support/kms/replica.ts';
import { tcpBalancer } from '../../support/tcp-balancer.ts';

afterEach(stopAll);

const [APP, MODEST] = [testApp('greedy'), testApp('modest')];
const ON_FULL_DISK =
  'mv keys/audit old && mkdir keys/audit && mount -t tmpfs -o size=4m tmpfs keys/audit && cp old/audit-* keys/audit && ! cat /dev/zero >keys/audit/filler && exec "$@"';

it(
  'a replica on a full disk sends its callers on, and is ready again after archiving',
  { timeout: 120_000 },
  async ({ skip }) => {
    const isMissing = spawnSync('unshare', ['-rm', 'true']).status !== 0;
    skip(isMissing && process.env['REQUIRE_DEVICES'] !== '1', 'needs a mount namespace');
    const full = await Replica.bootstrap([APP, MODEST], { audit: { segment_mib: 1 } });
    const healthy = await full.join();
    await full.stop();
    const root = await recordReleases(full.workspace.keys, 3_000);
    await full.spawn({ program: ['unshare', '-rm', 'sh', '-c', ON_FULL_DISK, 'sh', process.execPath, DSTACK] });
    const client = await attestedClient(full.port, machineOf(APP));
    onTestFinished(() => client.close());
    const ready = async () => (await client.get('/ready')).status;
    await expect.poll(ready, { timeout: 30_000 }).toBe(200);

    const ask = async () => (await client.call('GetKey', { name: 'a' })).json();
    const { key } = await ask();
    while ('key' in (await ask()));
    expect(await ask()).toMatchObject({ code: 'NOT_READY', error: expect.stringContaining('is for others') });
    expect(await full.key(MODEST)).toMatchObject({ appEpoch: 0 });
    expect(await ready()).toBe(503);
    expect(String((await client.get('/metrics')).body)).toContain('\ndstack_kms_audit_writable 0\n');

    // Whichever connection carries the first request for the key, it reaches the full replica.
    const balancer = await tcpBalancer((connection) => (connection < 5 ? full.port : healthy.port));
    const balanced = new DstackKms({
      urls: [balancer.replace('http://127.0.0.1', 'https://localhost')],
      root: readFileSync(full.path('keys', 'root-ca.crt'), 'utf8'),
      attest: async (reportData) => encodeAttestation(await machineOf(APP).attest(reportData)),
      trustRoots: developmentRoots(SEED),
      sources: { ...NO_SOURCES, collateral: createDevelopmentCollateralGetter(createDevelopmentTdxPki(SEED), clock) },
    });
    expect(hex(await balanced.getKey('a'))).toBe(key);

    await saveLogs(full.call, full.path('copy'), [root]);
    await acknowledge(full.call, { archived: full.path('copy') });
    await expect.poll(ready, { timeout: 30_000 }).toBe(200);
    expect(await ask()).toMatchObject({ key });
  },
);

it('the measured growth outlives a rotation', async () => {
  const kms = await Replica.bootstrap([APP]);
  keepGrowth(kms.workspace.keys, 1_000);
  await kms.rotate();
  expect(await kms.key(APP)).toMatchObject({ rootEpoch: 1 });
  await expect.poll(() => kms.call('GetStatus')).toMatchObject({ audit_forecast: { bytes_per_day: 24_000 } });
});
