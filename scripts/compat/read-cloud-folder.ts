// The operator's folder of the cloud guide of dstack-node 0.7.
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { type Checkout, curl, readJson } from './checkout.ts';
import { withCloudChain } from './cloud-chain.ts';
import type { Observer } from './fleet.ts';
import { withDev, withKms } from './services.ts';

const CLOUD = 'cloud';
/** What the recording adds: the machine's disk, the holders' keys, and the order in which the Safe took its files. */
const BESIDE_CLOUD = 'beside-cloud';
const CLOUD_HOLDERS = ['security', 'operations', 'escrow'];
const CLOUD_PROJECT = '123456789012';
const DELAY_SECONDS = 48 * 3600;
/** The recording left this round after its first half. */
const OPEN_ROUND = (appId: string): string =>
  `--app-id ${appId} --compose-hash ${'e5'.repeat(32)} --safe ${CLOUD}/changes/web-2.json`;

const textOf = (name: string): string => readFileSync(`${CLOUD}/${name}`, 'utf8').trim();

export async function readCloudFolder(checkout: Checkout, observer: Observer): Promise<void> {
  await readEvidence(observer);
  const root = readJson(`${CLOUD}/root-0.json`).k256_pubkey;
  for (const name of CLOUD_HOLDERS)
    await observer.command(
      'kms verify-backup',
      `${CLOUD}/backup-0.json --expected-root ${root} --identity ${BESIDE_CLOUD}/${name}.key`,
    );
  await readChanges(checkout, observer);
  await readDisk(checkout, observer);
}

/** The evidence of the machine and of its root still shows the files that were deployed. */
async function readEvidence(observer: Observer): Promise<void> {
  const trust =
    '--root gcp-evidence/tdx-root.pem --root gcp-evidence/gcp-tpm-root.pem --collateral gcp-evidence/collateral.json';
  const machine = `--compose ${CLOUD}/kms-1/shared/app-compose.json --app-id ${readJson(`${CLOUD}/kms-1/app.json`).app_id}`;
  const { osImage, pcr0 } = readJson('gcp-evidence/about.json');
  const place = `--os-image ${osImage} --gcp-pcr0 ${pcr0} --gcp-project ${CLOUD_PROJECT}`;
  const args = `--at ${readJson(`${BESIDE_CLOUD}/about.json`).time} ${trust} ${machine} ${place} --accept simulated`;
  for (const [file, accepted] of Object.entries({ 'kms-1/info.json': 'certificate-key', 'root-0.json': 'root-keys' })) {
    const { claims } = await observer.command('verify', `${CLOUD}/${file} ${args} --accept ${accepted}`);
    const { mrAggregated, deviceId } = claims.appInfo;
    assert.deepEqual([mrAggregated, deviceId], [textOf('kms-1/measurement'), textOf('kms-1/device')]);
    observer.value(`${CLOUD}/${file}`, { mrAggregated, deviceId });
  }
}

/** The Safe's files rebuild the chain, and the round that was left open goes on under its name. */
function readChanges(checkout: Checkout, observer: Observer): Promise<void> {
  return withCloudChain(checkout, { first: DELAY_SECONDS, later: DELAY_SECONDS }, async (chain) => {
    for (const file of globSync(`${BESIDE_CLOUD}/imported/*`).toSorted()) {
      observer.value(file, String((await checkout.call('readBatch', readFileSync(file))).calls.map(dataOf)));
      await chain.importFile(file);
    }
    const next = `${CLOUD}/changes/web-2-execute.json`;
    await checkout.dstack(`chain check ${chain.options} --explain ${next}`);
    const stored = readJson(next).transactions;
    const round = `chain register ${chain.options} ${OPEN_ROUND(textOf('web.id'))}`;
    await checkout.dstack(round);
    assert.deepEqual(readJson(next).transactions, stored);
    await chain.importFile(next);
    assert.match(await checkout.dstack(round), /Nothing is left to send/);
    const { appId } = await observer.command('chain register', `${chain.options} --new-app web --any-device`);
    assert.equal(appId, `0x${textOf('web.id')}`);
    const { allowed } = await observer.command('chain check', `${chain.options} --roots ${CLOUD}/root-0.json`);
    observer.value('what the contract of the cloud allows', allowed.map(entryOf));
  });
}

const dataOf = ({ data }: { data: string }): string => data;
const entryOf = ({ option, value }: { option: string; value: string }): string => `${option} ${value}`;

/** The machine's disk has that root, and the stored token and certificate reach its admin port. */
async function readDisk(checkout: Checkout, observer: Observer): Promise<void> {
  // It renews the folder's paths and collateral.
  await withDev(checkout, { folder: 'on-gcp', options: '--platform gcp-tdx' }, async () => undefined);
  const port = await checkout.call('freePort', 0);
  const { admin } = (await checkout.call('loadConfigFile', `${CLOUD}/kms-1/kms.toml`)).core;
  const core = { admin: { ...admin, address: '127.0.0.1', port } };
  await withKms(checkout, { system: 'on-gcp', keys: `${BESIDE_CLOUD}/keys`, core }, async (url) => {
    const { k256_pubkey: root } = JSON.parse(await curl(`-kf ${url}/prpc/GetMeta?json`));
    assert.equal(root, readJson(`${CLOUD}/root-0.json`).k256_pubkey);
    observer.value('the root on the disk of kms-1', root);
    const token = { DSTACK_KMS_ADMIN_TOKEN: textOf('kms-1/admin.token') };
    await checkout.dstack(
      `kms refused --admin https://127.0.0.1:${port} --root-ca ${CLOUD}/kms-1/root-ca.pem`,
      0,
      token,
    );
  });
}
