import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { createKmsApp, type KmsApp } from '../../src/app/kms/kms.js';
import { needChromium, type Page, withPage } from '../support/chromium.js';
import { clock, configOf, createWorkspace } from '../support/development-kms.js';
import { start, startSource, stopAll } from '../support/kms/replicas.js';
import { expectAccessible, reload, shows } from '../support/looking.js';
import { portOf } from '../support/recorded-kms.js';

let kms: KmsApp | null = null;
afterEach(async () => {
  await kms?.stop(500);
  await stopAll();
});

const text = (page: Page, id: string): Promise<string> => page.evaluate(`document.getElementById('${id}').innerText`);
const click = (page: Page, id: string): Promise<void> => page.evaluate(`document.getElementById('${id}').click()`);
const enter = (page: Page, id: string, value: string): Promise<void> =>
  page.evaluate(`{
    document.getElementById('${id}').value = ${JSON.stringify(value)};
    document.getElementById('${id}').dispatchEvent(new Event('input'));
  }`);

test('a KMS is set up in a browser: refused, registered, with a reload after every step and a second browser', async (context) => {
  needChromium(context);
  const workspace = createWorkspace();
  const { directory, policyFile } = workspace;
  writeFileSync(policyFile, '{}');
  kms = createKmsApp(configOf(workspace, { site_name: '<b>Berlin</b>' }), { clock });
  await kms.start();
  const url = `http://127.0.0.1:${portOf(kms)}/`;

  await withPage(url, join(directory, 'first'), async (page) => {
    await shows(page, 'Not registered');
    expect(await text(page, 'site')).toBe('<b>Berlin</b>');
    expect(await text(page, 'about-os_image_hash')).toBe('Not in your policy');
    await enter(page, 'computed', 'ab'.repeat(32));
    expect(await text(page, 'comparison')).toMatch(/^The measurement is another one/);
    expect(await text(page, 'entry')).toBe('');

    await enter(page, 'computed', `${await text(page, 'mr_aggregated')}\n${await text(page, 'os_image_hash')}`);
    await expectAccessible(page, 'onboard-1-compared');
    writeFileSync(policyFile, await text(page, 'entry'));
    await shows(page, 'Your policy knows this machine');
    await reload(page);
    await shows(page, 'Your policy knows this machine');
    await expectAccessible(page, 'onboard-2-registered');

    await enter(page, 'domain', 'not_a_name');
    await click(page, 'make');
    await shows(page, 'domain contains an invalid DNS label');
    await enter(page, 'domain', 'https://kms.example.com:8000/');
    await click(page, 'make');
    await shows(page, 'Root public key');
    const root = await text(page, 'k256_pubkey');
    await reload(page);
    await shows(page, root);
    await expectAccessible(page, 'onboard-3-made');

    await withPage(url, join(directory, 'second'), async (other) => {
      await shows(other, root);
      await click(page, 'finish');
      await shows(page, 'The KMS is up');
      await shows(other, 'The KMS is up');
    });
    expect(await text(page, 'address')).toBe(`https://kms.example.com:${new URL(url).port}`);
    await expectAccessible(page, 'onboard-4-up');
    await reload(page);
    await shows(page, 'This address speaks HTTPS only');
  });
}, 120_000);

test('a KMS joins another in a browser', async (context) => {
  needChromium(context);
  const [source, replica] = [await startSource(), await start()];
  await withPage(`http://127.0.0.1:${replica.port}/`, join(replica.workspace.directory, 'browser'), async (page) => {
    await shows(page, 'Your policy knows this machine');
    await expectAccessible(page, 'join-1');
    await enter(page, 'source', source.url);
    await enter(page, 'own-name', 'localhost');
    await enter(page, 'expected', `02${'ab'.repeat(32)}`);
    await click(page, 'take');
    await shows(page, 'the source has keys of root');
    await enter(page, 'expected', source.root);
    await click(page, 'take');
    await shows(page, 'Keep what identifies them');
    expect(await text(page, 'k256_pubkey')).toBe(source.root);
    expect(await text(page, 'keep')).not.toContain('Measurement');
    await expectAccessible(page, 'join-2-taken');
    await click(page, 'finish');
    await shows(page, 'The KMS is up');
  });
}, 120_000);

test('the page says why a machine cannot prove what it is', async (context) => {
  needChromium(context);
  const workspace = createWorkspace();
  const evidence = { attest: () => Promise.reject(new Error('the guest agent at /var/run/dstack.sock is away')) };
  kms = createKmsApp(configOf(workspace), { clock, evidence });
  await kms.start();
  await withPage(`http://127.0.0.1:${portOf(kms)}/`, join(workspace.directory, 'browser'), async (page) => {
    await shows(page, 'the guest agent at /var/run/dstack.sock is away');
    await expectAccessible(page, 'onboard-no-evidence');
  });
}, 180_000);
