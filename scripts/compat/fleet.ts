// What releases store since 0.2.0. The release makes all of it with its own commands, as its guides say.
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { type Checkout, curl, readJson, type Untyped } from './checkout.ts';
import { getKey, withDev, withKms } from './services.ts';
import { acceptTaggedImage } from './tagged-image.ts';

/** A development system that runs the application in `project`. */
const FLEET = { folder: 'fleet', options: '--compose project/compose.yaml' };
const HOLDERS = ['first', 'second'];
const DAY_MS = 86_400_000;

/** Notes what a version showed: `value` must stay the same, and the output of `command` must keep its fields. */
export interface Observer {
  value(source: string, value: unknown): void;
  command(name: string, args: string, status?: number): Promise<Untyped>;
}

export async function writeFleet(release: Checkout): Promise<void> {
  mkdirSync('project');
  const image = `web@sha256:${'ab'.repeat(32)}`;
  writeFileSync('project/compose.yaml', `services:\n  web:\n    image: ${image}\n    environment: [TOKEN]\n`);
  writeFileSync('project/.env', `TOKEN='größe $1 "two"'\n`);
  await withDev(release, FLEET, async ({ kmsUrl, kmsRoot, osImage }) => {
    await release.dstack(`init project/compose.yaml --root-ca ${kmsRoot} --os-image ${osImage}`);
    const seal = `env seal project/.env --compose project/app-compose.json --kms-url ${kmsUrl}`;
    await release.dstack(`${seal} -o project/.sealed-env`);
    await release.dstack(`${seal} -o project/.encrypted-env --legacy`);
    await rotate(release, FLEET.folder);
    await getKey(kmsUrl, 'app', {}, FLEET.folder);
  });
  for (const name of HOLDERS) writeFileSync(`${name}.key`, `${await generateIdentity()}\n`);
  await withKms(release, { system: FLEET.folder, keys: 'fleet/kms-keys', core: await backupSettings() }, () =>
    release.dstack('kms backup --config running-kms.json --output backup.json'),
  );
  await restore(release, 'keyring', (url) => getKey(url, 'app', {}, FLEET.folder));
  await writeExpiredLog(release);
  // These describe the recording machine.
  for (const name of globSync(['fleet/**/env', 'fleet/services.log'])) rmSync(name);
}

export async function readFleet(checkout: Checkout, observer: Observer): Promise<void> {
  // The manifest knows an application by the path of its file.
  const manifest = readJson('fleet/dstack-dev.json');
  const [application] = Object.values(manifest.applications);
  manifest.applications = { [resolve('project/compose.yaml')]: application };
  writeFileSync('fleet/dstack-dev.json', JSON.stringify(manifest));

  nameDevices();
  await withDev(checkout, FLEET, async ({ agentSocket, agentUrl, appId, composeHash, kmsUrl, verification }) => {
    observer.value('application of the development folder', { appId, composeHash });
    for (const file of ['.sealed-env', '.encrypted-env']) {
      const run = `run --endpoint ${agentSocket} --key KEY=a --sealed-env project/${file} -- printenv KEY TOKEN`;
      observer.value(file, await checkout.dstack(run));
    }
    const { roots, collateral, knownMeasurements } = verification;
    const trust = `--root ${roots[0]} --collateral ${collateral} --known-measurements ${knownMeasurements}`;
    const { checks } = await observer.command(
      'verify --expect',
      `project/expect.json ${agentUrl} ${trust} --accept simulated`,
    );
    for (const { name, tier } of checks) observer.value(`verdict with expect.json, ${name}`, tier);
    const { kmsRoots, osImages } = readJson('project/expect.json');
    const again = `project/compose.yaml --root-ca ${kmsRoots[0]} --os-image ${osImages[0]}`;
    acceptTaggedImage('project');
    const { written, ...described } = await observer.command('init', again);
    observer.value('init again', { ...described, warnings: undefined, written: written.length });
    const seal = `project/.env --compose project/app-compose.json --kms-url ${kmsUrl} -o project/.sealed-env`;
    // The pinned root is retired.
    await checkout.dstack(`env seal ${seal}`, 1);
    await observer.command('policy list', '--policy fleet/policy.json');
    await observer.command('kms epochs', '--config fleet/kms.toml');
    await readEpochs('rotated in place', kmsUrl, observer);
  });
  await checkout.dstack('audit verify fleet/kms-keys/audit');

  const stored = { system: FLEET.folder, keys: 'keyring/certs', core: { keyring_dir: resolve('keyring/roots') } };
  await withKms(checkout, stored, (url) => readEpochs('keyring_dir', url, observer));
  await checkout.dstack('audit verify keyring/roots/audit');

  const root = readJson('fleet/policy.json').rootEpochs[1].k256Pubkey;
  await observer.command('kms verify-backup', `backup.json --expected-root ${root} --identity first.key`);
  await restore(checkout, 'restored', (url) => readEpochs('restored backup', url, observer));

  const { whole, expired } = await observer.command('audit verify', 'expired-audit');
  observer.value('audit log after retention', { whole, expired });
}

/** The changelog's step for an entry that was written by hand with neither `devices` nor `allowAnyDevice`. */
export function nameDevices(): void {
  const policy = readJson('fleet/policy.json');
  const entry = policy.apps['ab'.repeat(20)];
  if (entry === undefined) return;
  entry.allowAnyDevice = true;
  writeFileSync('fleet/policy.json', JSON.stringify(policy, null, 2));
}

async function readEpochs(source: string, url: string, observer: Observer): Promise<void> {
  for (const epoch of [0, 1]) {
    const answer = await getKey(url, 'app', { root_epoch: epoch }, FLEET.folder);
    if (answer.key === undefined) throw new Error(`${source} gave no key: ${answer.error}`);
    observer.value(`${source}, root epoch ${epoch}`, answer.key);
  }
}

/** Raises the root epoch and one app epoch of the development system that runs in `folder`. */
async function rotate(release: Checkout, folder: string): Promise<void> {
  const policyFile = `${folder}/policy.json`;
  const policy = { ...readJson(policyFile), rootEpochs: [] };
  const config = `--config ${folder}/kms.toml`;
  const save = async (): Promise<void> => {
    writeFileSync(policyFile, JSON.stringify(policy, null, 2));
    await release.dstack(`kms reload ${config}`);
  };
  for (const command of ['epochs', 'epochs create']) {
    const root = JSON.parse(await release.dstack(`kms ${command} ${config} --json`));
    policy.rootEpochs.push({ caPubkey: root.ca_pubkey, k256Pubkey: root.k256_pubkey });
    await save();
  }
  policy.currentRootEpoch = 1;
  policy.apps['ab'.repeat(20)] = { composeHashes: ['ab'.repeat(32)], allowAnyDevice: true, currentAppEpoch: 2 };
  await save();
}

async function backupSettings(): Promise<object> {
  const holder = async (name: string): Promise<object> => ({
    name,
    recipient: await identityToRecipient(readFileSync(`${name}.key`, 'utf8').trim()),
  });
  return { backup: { threshold: 2, holders: await Promise.all(HOLDERS.map(holder)) } };
}

/** Restores `backup.json` to a new KMS with a `keyring_dir` in `folder`, and runs `work` with its URL. */
async function restore(checkout: Checkout, folder: string, work: (url: string) => Promise<unknown>): Promise<void> {
  const { kms, rootEpochs } = readJson('fleet/policy.json');
  const own = { keyring_dir: resolve(folder, 'roots'), expected_root: rootEpochs[1].k256Pubkey };
  const core = { ...(await backupSettings()), ...own };
  await withKms(checkout, { system: FLEET.folder, keys: `${folder}/certs`, core, scheme: 'http' }, async (url) => {
    const trust = `--measurement ${kms.mrAggregated[0]} --root fleet/tdx-root.pem --collateral fleet/collateral.json`;
    // The status is 1 while a share is missing.
    for (const [at, name] of HOLDERS.entries())
      await checkout.dstack(`kms restore ${url} --backup backup.json --identity ${name}.key ${trust}`, 1 - at);
    await checkout.dstack(`kms finish ${url}`);
    await work(url.replace('http', 'https'));
  });
}

/** A KMS fills more than one file of its log three days ago, and starts again today with a retention of one day. */
async function writeExpiredLog(release: Checkout): Promise<void> {
  const system = { folder: 'aged', options: '' };
  const kms = (audit: object) => ({ system: 'aged', keys: 'aged/kms-keys', core: { audit } });
  const audit = { directory: resolve('aged/log'), segment_mib: 1 };
  const client = '--cert aged/clients/app.pem --key aged/clients/app.key';
  await withClockMoved(-3 * DAY_MS, async () => {
    await withDev(release, system, async () => undefined);
    await withKms(release, kms(audit), (url) => curl(`-kf ${client} ${url}/prpc/GetKey?name=[1-1300]`));
  });
  // As the guide advises for a KMS that was idle: retention counts only time that the KMS has seen pass.
  writeFileSync('aged/log/retention.json', JSON.stringify({ time: new Date() }));
  await withKms(release, kms({ ...audit, retention_days: 1 }), (url) => getKey(url, 'app', {}, 'aged'));
  cpSync('aged/log', 'expired-audit', { recursive: true });
  rmSync('aged', { recursive: true });
}

export async function withClockMoved(offsetMs: number, work: () => Promise<void>): Promise<void> {
  const clock = `const Real = Date, now = () => Real.now() + ${offsetMs};
    globalThis.Date = class extends Real { constructor(...a) { super(...(a.length ? a : [now()])) } static now = now }`;
  const before = process.env['NODE_OPTIONS'] ?? '';
  process.env['NODE_OPTIONS'] = `${before} --import=data:text/javascript,${encodeURIComponent(clock)}`;
  await work().finally(() => (process.env['NODE_OPTIONS'] = before));
}
