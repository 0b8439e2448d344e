// A KMS that fetches its collateral. The table of ends, in ../endings.test.ts, gives it a file.
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { gcpUkiDigest } from '../../../src/attestation/launch/gcp-kernel.ts';
import { developmentGcpImage } from '../../../src/simulator/gcp/gcp-image.ts';
import { createDevelopmentGcpTdx } from '../../../src/simulator/gcp/gcp-tdx-platform.ts';
import { createDevelopmentTpmPki } from '../../../src/simulator/tpm/tpm-pki.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { StoredRevocations } from '../../../src/verifier/collateral/stored-revocations.ts';
import { GCP_CONFIG } from '../../support/any-platform.ts';
import { IMAGE, NOW, SEED } from '../../support/development-kms.ts';
import { DAY, metricsOf } from '../../support/endings/scene.ts';
import { APP, keyFor, vendorKms, week } from '../../support/endings/vendors.ts';
import { startFakeServer } from '../../support/http-fake.ts';

const SETTLED = { timeout: 20_000, interval: 100 };

async function online() {
  const [{ kms, time }, site] = [vendorKms(), await startFakeServer()];
  onTestFinished(() => site.close());
  const google = { isUp: true, lists: 0 };
  const pki = () => createDevelopmentTpmPki(SEED, { base: site.url, crlWindow: week(time.now + 7 * DAY - 1) });
  const ofIntel = vendorAnswers(SEED, { now: NOW }).filter(({ target }) => target.includes('/certification/'));
  site.respond = ({ url = '' }, response) => {
    const intel = ofIntel.find(({ target }) => target.split('?')[0] === url.split('?')[0]);
    if (intel !== undefined) return void response.writeHead(200, intel.headers).end(intel.body);
    response.writeHead(google.isUp ? 200 : 404).end(pki().published.get(site.url + url));
    if (url.endsWith('.crl')) google.lists++;
  };
  writeFileSync(kms.path('google.pem'), certificatePem(pki().root));
  const { root_ca: roots } = kms.workspace.core['attestation'] as { root_ca: object };
  kms.core['sev_snp_key_release'] = false;
  kms.core['attestation'] = {
    insecure_allow_external_trust_anchors: true,
    root_ca: { ...roots, gcp_tpm: kms.path('google.pem') },
    urls: { pccs: site.url },
    certificate_hosts: [new URL(site.url).host],
    collateral_cache_dir: kms.path('cache'),
  };
  const vmConfig = JSON.stringify(GCP_CONFIG);
  const machine = createDevelopmentGcpTdx({
    seed: SEED,
    clock: () => time.now,
    app: { ...APP, instanceId: Buffer.alloc(20, 7), keyProvider: null, storageFs: '' },
    imageHash: developmentGcpImage(IMAGE).osImageHash,
    vmConfig,
    ukiDigest: gcpUkiDigest(vmConfig, GCP_CONFIG.os_image_hash),
    publishedAt: site.url,
  });
  await kms.start();
  return { kms, time, google, key: () => keyFor(kms, machine) };
}

it("keeps Google's list fresh while no machine asks, and warns only when Google fails", async () => {
  const { kms, time, google, key } = await online();
  const served = await key();
  const aboutGoogle = async () => (await kms.complaints()).filter((text) => text.includes('Google'));
  const daysLeft = async () =>
    Number(/^dstack_collateral_next_update_seconds (.*)/m.exec(await metricsOf(kms))?.[1]) / DAY;
  for (let day = 1; day <= 8; day++) {
    time.now += DAY;
    await expect.poll(daysLeft, SETTLED).toBeCloseTo(7);
    expect(await aboutGoogle()).toEqual([]);
  }
  expect(google.lists).toBe(2 * 9);

  google.isUp = false;
  time.now += 6 * DAY;
  expect(await aboutGoogle()).toEqual([expect.stringContaining('ends soon')]);
  // The cache directory tells a new process.
  await kms.start();
  expect(await aboutGoogle()).toEqual([expect.stringContaining('ends soon')]);
  expect(await key()).toBe(served);
  time.now += DAY;
  expect(await aboutGoogle()).toEqual([expect.stringContaining('has ended')]);
  await expect(key()).rejects.toThrow('error');

  google.isUp = true;
  await expect.poll(() => ((time.now += 60), aboutGoogle()), SETTLED).toEqual([]);
  expect(await key()).toBe(served);
});

it.each(['published.json', 'imported.json', `revoked-${'0'.repeat(16)}-${'0'.repeat(12)}-${'0'.repeat(16)}.json`])(
  'warns while it cannot read %s, and goes on giving keys',
  async (name) => {
    const { kms, time, key } = await online();
    await kms.stop();
    mkdirSync(kms.path('cache', name), { recursive: true });
    await kms.start();
    expect(await kms.complaints()).toEqual([expect.stringMatching(/^warning stored revocations cannot be read/)]);
    expect(await key()).toMatch(/^[0-9a-f]{64}$/);
    rmSync(kms.path('cache', name), { recursive: true });
    // In place of the half minute after which Intel's lists are read again.
    if (name.startsWith('revoked')) await kms.start();
    await expect.poll(() => ((time.now += 60), kms.complaints()), SETTLED).toEqual([]);
  },
);

it('takes a folder for unread until it has been listed once', async () => {
  const { kms } = vendorKms();
  const folder = kms.path('cache');
  const revocations = new StoredRevocations(createDevelopmentTpmPki(SEED).root, folder, () => undefined);
  const hasUnread = () => revocations.load().then(() => revocations.hasUnread);
  symlinkSync(folder, folder);
  expect(await hasUnread()).toBe(true);
  rmSync(folder);
  expect(await hasUnread()).toBe(false);
  symlinkSync(folder, folder);
  expect(await hasUnread()).toBe(false);
});
