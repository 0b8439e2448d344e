import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { createKmsApp, type KmsApp } from '../../src/app/kms/kms.ts';
import { readBackup, writeBackup } from '../../src/kms/backup/backup-file.ts';
import { sealBackup } from '../../src/kms/backup/seal.ts';
import { generateRootKeys } from '../../src/kms/roots/generate-keys.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { needChromium, type Page, withPage } from '../support/chromium.ts';
import { clock, configOf, createWorkspace, IMAGE, machineOf, SEED, testApp } from '../support/development-kms.ts';
import { start, startSource, stopAll } from '../support/kms/replicas.ts';
import { click, copied, enter, expectAccessible, navigate, reload, shows, text } from '../support/looking.ts';
import { root as checkout } from '../support/packed-package.ts';
import { portOf } from '../support/recorded-kms.ts';
import { runShown } from '../support/shown-command.ts';

let kms: KmsApp | null = null;
afterEach(async () => {
  await kms?.stop(500);
  await stopAll();
});

/** The first command that the manual has for the code in this part of the page, and the options that it offers. */
async function commandFor(page: Page, id: string, ...options: readonly string[]): Promise<string> {
  const [code] = /[A-Z]+(?:_[A-Z]+)+/.exec(await text(page, id)) ?? [];
  const manual = readFileSync(join(checkout, 'docs/reference/refusals.md'), 'utf8').split('\n');
  const quoted = manual.find((row) => row.startsWith(`| \`${code}\``))?.split('`') ?? [];
  return ['dstack ', ...options].map((prefix) => quoted.find((part) => part.startsWith(prefix))).join(' ');
}

/** Saves what the page's link downloads. */
async function download(page: Page, folder: string): Promise<void> {
  await page.send('Page.setDownloadBehavior', { behavior: 'allow', downloadPath: folder });
  await click(page, 'download');
  await expect.poll(() => existsSync(join(folder, 'bootstrap.json')), { timeout: 20_000 }).toBe(true);
}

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
    expect(await text(page, 'headline')).toBe('Set up this KMS (simulated hardware)');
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
    expect(await text(page, 'choice')).not.toContain('restore');
    expect(await text(page, 'choice')).toContain('cannot take its keys from a backup');
    const marks =
      "[...document.querySelectorAll('.step > summary')].map((it) => getComputedStyle(it, '::before').content[1])";
    expect(await page.evaluate(marks), 'each step shows that it opens').toEqual(['▸', '▾', '▸', '▸']);
    await expectAccessible(page, 'onboard-2-registered');

    await enter(page, 'domain', 'not_a_name');
    await click(page, 'make');
    await shows(page, 'domain contains an invalid DNS label');
    await enter(page, 'domain', 'https://kms.example.com:8000/');
    await click(page, 'make');
    await shows(page, 'Root public key');
    const root = await text(page, 'k256_pubkey');
    // The warning comes before the setting that it is about.
    expect((await text(page, 'keep')).split('core.expected_root')[0]).toContain('can lock its disk');
    await reload(page);
    await shows(page, root);
    await expectAccessible(page, 'onboard-3-made');
    await download(page, directory);
    expect(readFileSync(join(directory, 'bootstrap.json'), 'utf8')).toContain(`"${await copied(page, 'ca_pubkey')}"`);
    expect(await runShown(await commandFor(page, 'on-simulator'), directory)).toMatch(/^0 SIMULATED/);

    await withPage(url, join(directory, 'second'), async (other) => {
      await shows(other, root);
      await click(page, 'finish');
      await shows(page, 'The KMS has started');
      await shows(other, 'The KMS has started');
    });
    expect(await text(page, 'address')).toBe(`https://kms.example.com:${new URL(url).port}`);
    expect(await text(page, 'headline')).toBe('The KMS has started (simulated hardware)');
    await expectAccessible(page, 'onboard-4-up');
    await reload(page);
    await shows(page, 'This address speaks HTTPS only');
    expect(await page.evaluate("document.querySelector('a').href")).toBe(url.replace('http', 'https'));
  });
}, 180_000);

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
    await shows(page, 'The KMS has started');
  });
}, 180_000);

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

test('on hardware, the page has the new keys verified strictly', async (context) => {
  needChromium(context);
  const [workspace, app] = [createWorkspace(), testApp('the KMS')];
  const { directory, policyFile } = workspace;
  writeFileSync(policyFile, '{}');
  // The simulator stands in for the vendor, and the configuration knows nothing of that.
  const attestation = { collateral_file: join(directory, 'collateral.json') };
  const admin = {
    socket: join(directory, 'admin.sock'),
    auth_token_hash: 'ab'.repeat(32),
    address: '127.0.0.1',
    port: 0,
  };
  const config = configOf(workspace, { evidence: {}, attestation, admin, insecure_skip_self_authorization: true });
  kms = createKmsApp(config, { clock, evidence: machineOf(app), roots: developmentRoots(SEED) });
  await kms.start();
  await withPage(`http://127.0.0.1:${portOf(kms)}/`, join(directory, 'browser'), async (page) => {
    await shows(page, 'It has no root keys yet');
    await click(page, 'make');
    await shows(page, 'Verify these keys');
    expect(await page.evaluate('document.body.innerText')).not.toMatch(/simulated/i);
    await expectAccessible(page, 'onboard-hardware');
    await download(page, directory);
    const command = await commandFor(page, 'on-hardware');
    expect(command).toBe('dstack verify bootstrap.json --online --expect expect.json --accept root-keys');
    const vendor =
      '--collateral collateral.json --root tdx-root.pem --accept simulated --known-measurements images.json';
    const verified = (composeHash: Uint8Array): Promise<string> => {
      const published = { version: 1, composeHashes: [hex(composeHash)], osImages: [hex(IMAGE)] };
      writeFileSync(join(directory, 'expect.json'), JSON.stringify(published));
      return runShown(command.replace('--online', vendor), directory);
    };
    expect(await verified(app.composeHash)).toMatch(/^0 SIMULATED/);
    expect(await verified(testApp('another').composeHash)).toMatch(/^1 REFUSED/);
  });
}, 180_000);

test('a KMS with backup holders is restored by the command to which its page leads', async (context) => {
  needChromium(context);
  const vector = (name: string): string => join(checkout, 'test/vectors/backup', name);
  const { threshold, holders } = readBackup(readFileSync(vector('version-1.json'), 'utf8'));
  const backup = { threshold, holders: holders.map(({ name, recipient }) => ({ name, recipient })) };
  const lost = generateRootKeys(randomBytes, clock());
  const sealed = await sealBackup(
    { tmpCaKey: lost.tmpCaKey, roots: [lost] },
    backup,
    {
      random: randomBytes,
      now: clock(),
    },
    { served: { rootEpoch: 0, rootHashes: [], appEpochs: new Map() }, domain: 'lost.example' },
  );
  const ROOT = hex(lost.k256.publicKey);
  const [unpinned, { port, workspace }] = [await start({ backup }), await start({ backup, expected_root: ROOT })];
  const { directory, policyFile } = workspace;
  writeFileSync(join(directory, 'backup.json'), writeBackup(sealed));
  const identities = readFileSync(vector('identities.txt'), 'utf8').match(/^AGE-SECRET.*/gm) ?? [];
  const [MR] = JSON.parse(readFileSync(policyFile, 'utf8')).kms.mrAggregated;
  await withPage(`http://127.0.0.1:${unpinned.port}/`, join(directory, 'browser'), async (page) => {
    await shows(page, 'First write the lost root public key');
    await navigate(page, `http://127.0.0.1:${port}/`);
    await shows(page, '2 backup holders each send their share');
    await expectAccessible(page, 'onboard-restore');
    const command = (await commandFor(page, 'restore', '--collateral')).replace(/<.*>/, `http://127.0.0.1:${port}`);
    expect(await text(page, 'restore')).not.toMatch(/[0-9a-f]{40}/);
    for (const [sent, identity] of identities.slice(0, threshold).entries()) {
      await shows(page, `${sent} of 2 shares`);
      writeFileSync(join(directory, 'holder.key'), identity, { mode: 0o600 });
      expect(await runShown(command, directory, { ROOT, MR })).toContain('Sent the share');
    }
    await shows(page, 'It has its root keys');
    expect(await text(page, 'k256_pubkey')).toBe(ROOT);
    expect(await text(page, 'warnings')).toContain('the backup is of lost.example');
  });
}, 180_000);
