// The root keys move between upstream's KMS and ours, in both directions.
import { hash } from 'node:crypto';
import { expect, it } from 'vitest';
import { send } from '../../support/http/exact-target.ts';
import { DSTACK } from '../../support/kms-process.ts';
import { post } from '../../support/kms/onboard-client.ts';
import { unattended } from '../../support/kms/replica.ts';
import { TRUST } from '../../support/upstream/guest.ts';
import { ADMIN_TOKEN, bootGuestForKms, startUpstreamKms } from '../../support/upstream/neighbours.ts';
import { freePort, writeFiles } from '../../support/upstream/programs.ts';
import { APP_ID, Site } from '../../support/upstream/site.ts';

/** Public keys that follow from each of the two root keys. */
async function publicKeys(port: number): Promise<readonly unknown[]> {
  const call = async (method: string, message: object) =>
    JSON.parse((await send({ protocol: 'https:', port }, `/prpc/${method}?json`, JSON.stringify(message))).text);
  const keys = [
    (await call('GetMeta', {})).k256_pubkey,
    (await call('GetAppEnvEncryptPubKey', { app_id: APP_ID })).public_key,
  ];
  expect(keys).toEqual([expect.stringMatching(/^[\da-f]{66}$/), expect.stringMatching(/^[\da-f]{64}$/)]);
  return keys;
}

it("upstream's KMS joins ours through the admin port", async () => {
  const site = await Site.start();
  await site.allow('tdx');
  const port = await freePort();
  const admin = {
    socket: site.kms.path('admin.sock'),
    address: '127.0.0.1',
    port,
    auth_token_hash: hash('sha256', ADMIN_TOKEN),
  };
  site.kms.core = { ...site.kms.core, admin };
  await site.kms.start();
  await site.kms.openWindow();
  const theirs = await startUpstreamKms(site, 'none');

  const request = { source_url: `https://localhost:${port}`, source_token: ADMIN_TOKEN, domain: 'localhost' };
  expect(await post(theirs.port, 'Onboard', request)).toMatchObject({ status: 200 });
  await send({ port: theirs.port }, '/finish', null);
  expect(await theirs.process.until(() => publicKeys(theirs.port))).toEqual(await publicKeys(site.kms.port));
});

it("ours joins upstream's KMS through the admin port", async () => {
  const site = await Site.start();
  await site.allow('tdx');
  const theirs = await startUpstreamKms(site);
  const guest = await bootGuestForKms(site);
  const port = await freePort();
  const core = {
    ...unattended((await site.kms.newest()).k256_pubkey, [`https://localhost:${theirs.adminPort}`]),
    cert_dir: '/run/kms/keys',
    auth_api: { file: { path: '/run/kms/policy.json' } },
    join_token_file: '/run/kms/token',
    // Upstream's KMS cannot prove its session.
    insecure_join_unbound: true,
    attestation: TRUST,
  };
  const settings = JSON.stringify({ rpc: { address: '127.0.0.1', port }, core });
  writeFiles(guest.path('/run/kms'), { 'kms.json': settings, 'policy.json': site.kms.policy, token: ADMIN_TOKEN });
  const ours = guest.start([...DSTACK, 'kms', '--config', '/run/kms/kms.json'], await guest.agentVariables());
  expect(await ours.until(() => publicKeys(port))).toEqual(await publicKeys(theirs.port));
});
