import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { Agent, request } from 'undici';
import { createKmsApp, type KmsApp } from '../../src/app/kms/kms.js';
import { developmentRoots } from '../../src/simulator/roots.js';
import { needChromium, withPage } from '../support/chromium.js';
import { clock, configOf, createWorkspace, machineOf, SEED, testApp } from '../support/development-kms.js';
import { expectAccessible, shows, text } from '../support/looking.js';
import { portOf } from '../support/recorded-kms.js';

let kms: KmsApp | null = null;
afterEach(() => kms?.stop(500));

const ONBOARD = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };

async function startKms(): Promise<KmsApp> {
  kms = createKmsApp(configOf(createWorkspace(), { auth_api: { type: 'dev' }, onboard: ONBOARD }), { clock });
  await kms.start();
  return kms;
}

test('the page of a KMS that serves', async (context) => {
  needChromium(context);
  const url = `https://127.0.0.1:${portOf(await startKms())}/`;
  await withPage(url, join(mkdtempSync(join(tmpdir(), 'kms-page-')), 'browser'), async (page) => {
    await shows(page, 'This is a dstack KMS (simulated hardware)');
    await expectAccessible(page, 'kms-simulated');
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
    expect(await text(page, 'headline')).toBe('This is a dstack KMS, and it is up');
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
  expect(await get('/status.json')).toMatch(/^404/);
  await dispatcher.close();
  const plain = await fetch(`http://127.0.0.1:${portOf(served)}/`);
  expect(`${plain.status} ${await plain.text()}`).toMatch(/^400 This address speaks HTTPS only/);
});
