import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { Agent, request } from 'undici';
import { createKmsApp, type KmsApp } from '../../src/app/kms/kms.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { needChromium, withPage } from '../support/chromium.ts';
import { clock, configOf, createWorkspace, machineOf, SEED, testApp } from '../support/development-kms.ts';
import { Replica, stopAll } from '../support/kms/replica.ts';
import { expectAccessible, shows, text } from '../support/looking.ts';
import { portOf } from '../support/recorded-kms.ts';

let kms: KmsApp | null = null;
afterEach(async () => {
  await kms?.stop(500);
  await stopAll();
});

const ONBOARD = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };

async function startKms(): Promise<KmsApp> {
  kms = createKmsApp(configOf(createWorkspace(), { auth_api: { type: 'dev' }, onboard: ONBOARD }), { clock });
  await kms.start();
  return kms;
}

test('the page says which KMS it is, and follows its readiness', async (context) => {
  needChromium(context);
  const replica = await Replica.bootstrap([], { site_name: '<b>Berlin</b>' });
  const first = await replica.newest();
  await withPage(replica.url, replica.path('browser'), async (page) => {
    await shows(page, 'This KMS is ready (simulated hardware)');
    expect(await text(page, 'site')).toBe('<b>Berlin</b>');
    expect(await text(page, 'roots')).toBe(
      `Root public key\n${first.k256_pubkey}\nCA key\nends in ${first.ca_pubkey.slice(-16)}`,
    );
    const second = await replica.rotate();
    await shows(page, `Root public key, root epoch 1 (current)\n${second.k256_pubkey}`);
    expect(await text(page, 'roots')).toContain(`root epoch 0\n${first.k256_pubkey}`);

    replica.policy = JSON.stringify({ ...JSON.parse(replica.policy), kms: {} });
    await shows(page, 'This KMS is not ready (simulated hardware)');
    expect(await text(page, 'problem-values')).toContain('policy: failed');
    await expectAccessible(page, 'kms-simulated');

    await replica.stop();
    await shows(page, 'It is not known whether this KMS is ready');
    expect(await page.evaluate('document.body.innerText')).not.toContain(first.k256_pubkey);
  });
}, 180_000);

test('the page of a KMS on hardware', async (context) => {
  needChromium(context);
  const workspace = createWorkspace();
  writeFileSync(workspace.policyFile, '{}');
  // The simulator stands in for the vendor, and the configuration knows nothing of that.
  const config = configOf(workspace, {
    evidence: {},
    attestation: { collateral_file: join(workspace.directory, 'collateral.json') },
    admin: { auth_token_hash: 'ab'.repeat(32), address: '127.0.0.1', port: 0 },
    insecure_skip_self_authorization: true,
    onboard: ONBOARD,
  });
  kms = createKmsApp(config, { clock, evidence: machineOf(testApp('the KMS')), roots: developmentRoots(SEED) });
  await kms.start();
  await withPage(`https://127.0.0.1:${portOf(kms)}/`, join(workspace.directory, 'browser'), async (page) => {
    await shows(page, 'Root public key');
    expect(await text(page, 'headline')).toBe('This KMS is ready');
    await expectAccessible(page, 'kms');
  });
}, 180_000);

test('a KMS that serves says so to a browser, and to one that forgot https', async () => {
  const served = await startKms();
  const dispatcher = new Agent({ connect: { rejectUnauthorized: false } });
  const get = async (path: string): Promise<string> => {
    const { statusCode, body } = await request(`https://127.0.0.1:${portOf(served)}${path}`, { dispatcher });
    return `${statusCode} ${await body.text()}`;
  };
  expect(await get('/')).toMatch(/^200 [^]*This is a dstack KMS/);
  expect(await get('/favicon.ico')).toMatch(/^200 <svg/);
  expect(await get('/status.json')).not.toContain('detail');
  await dispatcher.close();
  const plain = await fetch(`http://127.0.0.1:${portOf(served)}/`);
  expect(`${plain.status} ${await plain.text()}`).toMatch(/^400 This address speaks HTTPS only/);
});
