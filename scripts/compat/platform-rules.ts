// A release from before `platforms` and `gcpProjects` meets a policy that has them.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import type { TestContext } from 'node:test';
import { readJson } from './checkout.ts';
import type { Releases } from './released-commands.ts';
import { getKey, withDev, withKms } from './services.ts';

/** Its applications run on GCP, and its KMS on plain TDX. */
const SYSTEM = { folder: 'gcp', options: '--platform gcp-tdx' };
const SERVED = 'served.json';

function writePolicy(appRules: object, kmsRules: object = {}): void {
  const policy = readJson(`${SYSTEM.folder}/policy.json`);
  for (const entry of Object.values<object>(policy.apps)) Object.assign(entry, appRules);
  Object.assign(policy.kms, kmsRules);
  writeFileSync(SERVED, JSON.stringify(policy));
}

/** The settings of a measured KMS cannot change, so only today's policy service can enforce these rules for it. */
export async function tryPlatformRules(t: TestContext, { release, today }: Releases): Promise<void> {
  const system = SYSTEM.folder;
  const { key } = await withDev(release, SYSTEM, ({ kmsUrl }) => getKey(kmsUrl, 'app', {}, system));
  assert.match(key, /^[0-9a-f]{64}$/);

  const askUnderEachRule = async (url: string): Promise<void> => {
    const askUnder = (appRules: object, kmsRules?: object) => {
      writePolicy(appRules, kmsRules);
      return getKey(url, 'app', {}, system);
    };
    await t.test('the named platform gets the key', async () => {
      assert.equal((await askUnder({ platforms: ['gcp-tdx'] }, { platforms: ['tdx'] })).key, key);
    });
    await t.test('another platform gets none', async () => {
      assert.match((await askUnder({ platforms: ['tdx'] })).error, /platform gcp-tdx is not allowed/);
    });
    await t.test('an entry with projects gets none', async () => {
      assert.match((await askUnder({ gcpProjects: ['123456789012'] })).error, /this KMS .*gcpProjects/);
    });
    await t.test('a KMS on another platform releases none', async () => {
      assert.match((await askUnder({}, { platforms: ['sev-snp'] })).error, /platform tdx is not allowed/);
    });
  };
  writePolicy({});
  const service = `127.0.0.1:${await today.call('freePort', 0)}`;
  const core = { auth_api: { type: 'webhook', webhook: { url: `http://${service}` } } };
  await today.serving(
    `policy serve --policy ${SERVED} --listen ${service}`,
    (output) => output.includes(service),
    () => withKms(release, { system, keys: `${system}/kms-keys`, core }, askUnderEachRule),
  );
}

/** The machine of the copy has the release, although the script lies in today's checkout. */
export function trySendingPlatforms({ release, today }: Releases): void {
  writeFileSync('dstack', release.launcher(), { mode: 0o755 });
  const env = { ...process.env, PATH: process.cwd() + delimiter + process.env['PATH'] };
  const send = (entry: object) => {
    writeFileSync('master.json', policyWith(entry));
    const script = join(today.root, 'deploy/policy/send-policy');
    return spawnSync(script, ['master.json', 'copy.json'], { env, encoding: 'utf8' });
  };
  writeFileSync('copy.json', policyWith({}));
  assert.equal(send({}).status, 0);
  const { status, stderr } = send({ platforms: ['tdx'] });
  assert.equal(status, 1);
  assert.match(stderr, /Unrecognized key: "platforms"/);
  assert.equal(readFileSync('copy.json', 'utf8'), policyWith({}));
}

const policyWith = (entry: object): string => JSON.stringify({ apps: { ['ab'.repeat(20)]: entry } });
