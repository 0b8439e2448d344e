// The commands of a release against today's services, which run on the files that the release stored.
import assert from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { type Checkout, readJson, type Untyped } from './checkout.ts';
import { backupSettings, restore, rotate } from './fleet.ts';
import { DEV, getKey, withDev, withKms } from './services.ts';

export interface Releases {
  readonly release: Checkout;
  readonly today: Checkout;
  /** Whether the release has this command, or this option of a command. */
  readonly has: (words: string) => boolean;
}

export async function tryReleasedCommands(t: TestContext, releases: Releases): Promise<void> {
  const { release, today, has } = releases;
  await withDev(today, DEV, async (system) => {
    const { key } = await getKey(system.kmsUrl, 'app');
    for (const [command, args, shown] of callsTo(system, key).filter(([name]) => has(name)))
      await t.test(command, async () => assert.match(await release.dstack(`${command} ${args}`), new RegExp(shown)));
    if (has('kms epochs'))
      await t.test('a rotation with kms epochs', async () => {
        await rotate(release, DEV.folder);
        assert.equal((await getKey(system.kmsUrl, 'app')).root_epoch, 1);
      });
  });
  await t.test('kms bootstrap, finish and handover', () => {
    const core = { auth_api: { type: 'file', file: { path: 'policy.json' } }, handover: 'window' };
    return withKms(today, { keys: 'new', core, scheme: 'http' }, async (url) => {
      for (const command of ['bootstrap', 'finish']) await release.dstack(`kms ${command} ${url}`);
      assert.match(await release.dstack('kms handover --minutes 2 --config running-kms.json'), /2 minutes/);
    });
  });
  if (has('kms backup')) await tryBackups(t, releases);
}

/** Commands in the order in which they run, each with its arguments and a pattern for its output. */
function callsTo(system: Untyped, key: string): readonly (readonly [string, string, string])[] {
  const { agentSocket, agentUrl, appId, composeHash, kmsCa, kmsRoot, kmsUrl, osImage, verification } = system;
  const [agent, admin, kms] = [`--endpoint ${agentSocket}`, '--config dev/kms.toml', `--kms-url ${kmsUrl}`];
  const trust = `--root ${verification.roots.join(' --root ')} --collateral ${verification.collateral}`;
  const expected = `--compose dev/agent/app-compose.json --os-image ${osImage} --known-measurements dev/images.json`;
  const direct = `${agentSocket} ${kms} --root-ca ${kmsCa} --insecure-tdx-root dev/tdx-root.pem --collateral dev/collateral.json`;
  writeFileSync('compose.yaml', 'services: { web: { image: web, environment: [TOKEN] } }\n');
  writeFileSync('.env', 'TOKEN=sealed\n');
  return [
    ['status', agent, appId],
    ['info', agent, composeHash],
    ['quote', `${agent} --json`, appId],
    ['key get', `a ${agent} --json`, key],
    ['run', `${agent} --key KEY=a -- printenv KEY`, key],
    ['token', `${agent} --audience vault`, '^eyJ'],
    ['verify', `${agentUrl} ${trust} ${expected} --gpus 1`, 'as expected'],
    ['doctor', `--config dev/dstack.toml ${agent} ${trust}`, 'ok'],
    ['get-key --agent', `${direct} a --json`, key],
    ['get-keys --agent', direct, 'disk_crypt_key'],
    ['init', `compose.yaml --root-ca ${kmsRoot} --os-image ${osImage} --app-id ${appId}`, appId],
    ['env seal', `.env ${kms} --json`, 'TOKEN'],
    ['kms issuer', `${kms} --root-ca ${kmsCa} --output issuer`, 'jwks'],
    ['kms status', admin, 'root public key'],
    ['kms reload', `${admin} --json`, '^\\{'],
    ['kms refused', `${admin} --json`, '^\\{'],
    ['kms drain', `${admin} --undo --json`, '^\\{'],
    ['audit tail', 'dev/kms-keys/audit', appId],
    ['audit verify', 'dev/kms-keys/audit --json', '"whole": ?true'],
  ];
}

async function tryBackups(t: TestContext, { release, today }: Releases): Promise<void> {
  // It renews the folder's paths and collateral.
  const key = await withDev(today, { folder: 'fleet', options: '' }, ({ kmsUrl }) =>
    getKey(kmsUrl, 'app', {}, 'fleet'),
  );
  await t.test('kms restore', () =>
    restore(today, 'restored', async (url) => assert.deepEqual(await getKey(url, 'app', {}, 'fleet'), key), release),
  );
  await withKms(today, { system: 'fleet', keys: 'fleet/kms-keys', core: await backupSettings() }, async () => {
    const backUp = (): Promise<string> => release.dstack('kms backup --config running-kms.json --output new.json');
    // The requests of 0.2 and 0.3 are the same bytes, so the KMS cannot give the weaker format 1 to the first alone.
    if (readJson('backup.json').version === 1)
      return t.test('kms backup is known to fail: it names the format, and writes nothing', async () => {
        await assert.rejects(backUp, /has format version 2/);
        assert.ok(!existsSync('new.json'));
      });
    return t.test('kms backup and verify-backup', async () => {
      await backUp();
      const { version, roots } = readJson('new.json');
      assert.equal(version, 2);
      await release.dstack(`kms verify-backup new.json --expected-root ${roots[1].k256Pubkey} --identity first.key`);
    });
  });
}
