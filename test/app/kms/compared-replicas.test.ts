import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterEach, describe, expect, it } from 'vitest';
import type { AdminCall } from '../../../src/cli/shared/admin/admin-client.ts';
import { getKmsStatus } from '../../../src/cli/kms/administer.ts';
import { configuredHolders, confirmBackup, saveBackup } from '../../../src/cli/kms/backup/save.ts';
import { checkKms } from '../../../src/cli/kms/check/command.ts';
import { SYSTEM_TIMING } from '../../../src/lib/async/timing.ts';
import { attestedClient, machineOf, testApp } from '../../support/development-kms.ts';
import { post } from '../../support/kms/onboard-client.ts';
import { Replica, stopAll } from '../../support/kms/replica.ts';
import { runShown } from '../../support/shown-command.ts';
import { typedCall } from '../../support/kms/either-call.ts';

const APP = testApp('compared');
const holder = async (name: string) => ({ name, recipient: await identityToRecipient(await generateX25519Identity()) });
const backup = { threshold: 2, holders: [await holder('a'), await holder('b')] };
const replaced = { threshold: 2, holders: [backup.holders[0], await holder('b')] };
const PATIENT = { timeout: 30_000, interval: 200 };

afterEach(stopAll);

const statusOf = async (kms: Replica): Promise<string> => (await getKmsStatus(kms.call)).text.join('\n');
const backedUp = async (kms: Replica): Promise<unknown> => (await kms.call('GetStatus'))['backed_up_hash'];
const made = async (kms: Replica): Promise<string> => String((await kms.call('CreateBackup'))['backup']);

async function page(kms: Replica, path: string): Promise<string> {
  const client = await attestedClient(kms.port, machineOf(APP));
  return (await client.get(path).finally(() => client.close())).body.toString();
}

describe('a backup', { timeout: 120_000 }, () => {
  it('fails on a replica that is behind, as its check does', async () => {
    const a = await Replica.bootstrap([APP], { backup });
    const c = await a.join();
    expect((await checkKms(c.writeConfig(), {})).text.join('\n')).toMatch(
      /ok +replica .* same policy, settings and roots/,
    );
    await a.rotate();
    const result = await saveBackup(c.call, c.path('backup.json'));
    expect(result).toMatchObject({
      status: 1,
      json: { problems: [expect.stringContaining(`${a.url} serves root epoch 1`)] },
    });
    expect(result.text.join()).not.toContain('Give every holder');
    expect(await backedUp(c)).toBe('');
    const check = await checkKms(c.writeConfig(), {});
    expect([check.status, check.text.join('\n')]).toEqual([
      1,
      expect.stringMatching(/failed +replica .* root epoch 1/),
    ]);

    // The last replica must be able to back up, and says what it cannot know.
    const { url } = a;
    await a.stop();
    await c.start();
    const alone = await saveBackup(c.call, c.path('alone.json'));
    expect([alone.status, alone.text.at(-1)]).toEqual([
      undefined,
      expect.stringContaining(`warning: ${url} gives no answer`),
    ]);
  });

  it('is asked for until it is stored, which peers and restarts remember', async () => {
    const a = await Replica.bootstrap([APP], { backup });
    const first = await made(a);
    await confirmBackup(a.call, first);
    expect(await a.complaints()).toEqual([]);
    const next = await a.rotate();
    const b = await a.join();
    const onFailingDisk: AdminCall = (...call) => a.call(...call).finally(() => mkdirSync(a.path('taken')));
    await expect(saveBackup(onFailingDisk, a.path('taken'))).rejects.toThrow('cannot write');
    const [warning = ''] = await a.complaints();
    expect(warning).toMatch(/^warning a root is in no stored backup.*root epoch 1/);
    expect((await a.epochs()).notes).toContain('Root epoch 1 is in no backup that was confirmed as stored.');
    expect(await page(a, '/metrics')).toMatch(/^dstack_kms_roots_backed_up 0$.*^dstack_kms_ready 1$/ms);

    const advised = warning.split('`')[1]?.replace('<file>', 'backup.json');
    expect(await runShown(`${advised} --config ${a.writeConfig()}`, a.path())).toMatch(/^0 Wrote backup.json. Give/);
    await confirmBackup(a.call, first);
    await expect.poll(() => backedUp(b), PATIENT).toBe(next.chain_hash);
    await expect.poll(() => existsSync(b.path('keys', 'stored-backups.json')), PATIENT).toBe(true);
    await a.stop();
    for (const kms of [b, a]) {
      await kms.start();
      expect([await backedUp(kms), await kms.complaints()]).toEqual([next.chain_hash, []]);
    }
    writeFileSync(a.path('keys', 'stored-backups.json'), '{');
    await a.start();
    expect(await backedUp(a)).toBe('');
  });

  it('counts only if it is intact and of these roots, and is then audited', async () => {
    const [a, foreign] = [await Replica.bootstrap([], { backup }), await Replica.bootstrap([], { backup })];
    const text = await made(a);
    await expect(confirmBackup(foreign.call, text)).rejects.toThrow('has no root of this KMS');
    await expect(confirmBackup(a.call, text.replace('"createdAt": ', '$&1'))).rejects.toThrow('damaged or forged');
    await expect(confirmBackup(a.call, '{}')).rejects.toThrow('is not a KMS backup');
    expect(await backedUp(a)).toBe('');

    const current = await a.newest();
    await a.newest('CreateRootEpoch');
    await confirmBackup(a.call, await made(a));
    await a.newest('CreateRootEpoch', { replace: true });
    expect(await backedUp(a)).toBe(current.chain_hash);
    const files = readdirSync(a.path('keys', 'audit'), { withFileTypes: true }).filter((entry) => entry.isFile());
    const log = files.map(({ name }) => readFileSync(a.path('keys', 'audit', name), 'latin1')).join();
    expect(log.match(/"event":"acknowledge".*"backupId":"[0-9a-f]{64}"/g)).toHaveLength(1);
  });

  it("never goes to a holder's replaced key", async () => {
    const a = await Replica.bootstrap([], { backup });
    await a.spawn();
    const old = await made(a);
    await confirmBackup(a.call, old);
    a.core = { backup: replaced };
    const config = a.writeConfig();
    await expect(made(a)).rejects.toThrow('core.backup has changed since this KMS started');
    await expect(confirmBackup(a.call, old)).rejects.toThrow('is for the previous holders');
    expect(await statusOf(a)).toMatch(
      /needs a restart +core.backup.holders.*warning +backup .*BACKUP_SETTING_CHANGED/s,
    );

    const givesOld = typedCall(async (method) => (method === 'CreateBackup' ? { backup: old } : { ready: true }));
    await expect(saveBackup(givesOld, a.path('old.json'), configuredHolders(config))).rejects.toThrow('other holders');
    expect((await saveBackup(givesOld, a.path('old.json'))).json).not.toHaveProperty('warnings');

    // The child has used the real clock.
    a.overrides = {};
    await a.start();
    expect(await backedUp(a)).toBe('');
    await expect(confirmBackup(a.call, old)).rejects.toThrow('is not for the holders');
    await saveBackup(a.call, a.path('new.json'), configuredHolders(config));
    expect(await a.complaints()).toEqual([]);
  });
});

describe('replicas', { timeout: 120_000 }, () => {
  it('find a revocation that missed one copy, and stay in service', async () => {
    const a = await Replica.bootstrap([APP]);
    const c = await a.join();
    let now = 0;
    const sleeping: (() => void)[] = [];
    const sleep = () => new Promise<void>((wake) => sleeping.push(wake));
    c.overrides = { ...c.overrides, rotationTiming: { ...SYSTEM_TIMING, now: () => now, sleep } };
    await c.start();
    a.policy = JSON.stringify({ ...JSON.parse(a.policy), apps: {} });
    await expect.poll(() => statusOf(c), PATIENT).toContain(`${a.url} differs in policy`);
    expect(await c.complaints()).toEqual([]);

    now += 120_000;
    for (const wake of sleeping.splice(0)) wake();
    await expect.poll(() => page(c, '/metrics'), PATIENT).toContain(`dstack_kms_peer_differences{peer="${a.url}"} 1`);
    expect(await c.complaints()).toEqual([
      `warning replicas differ: ${a.url} differs from this KMS in policy. A caller can choose the least strict replica: follow docs/guides/operations.md#replicas-that-differ`,
    ]);
    expect(JSON.parse(await page(c, '/ready'))).toMatchObject({ ready: true });
    expect((await getKmsStatus(c.call)).status).toBe(1);
    expect((await c.epochs()).problems).toEqual([expect.stringContaining(`${a.url} has another policy`)]);
    expect((await checkKms(c.writeConfig(), {})).text.join('\n')).toMatch(/warning +replica .*differs in policy/);

    c.policy = JSON.stringify(JSON.parse(a.policy), null, 4);
    await expect.poll(() => statusOf(c), PATIENT).toContain(`${a.url} has the same policy, settings and roots`);
    expect(await c.complaints()).toEqual([]);
  });

  it('name the settings that a new one has left behind, from its join on', async () => {
    const identity = { issuer: 'https://issuer.example', trust_domain: 'example.internal' };
    const a = await Replica.bootstrap([], { identity });
    const b = a.sibling({ identity: {}, audit: { peers: [a.url] } });
    const names = 'core.identity.issuer, core.identity.trust_domain';
    expect((await checkKms(b.writeConfig(), {})).text.join('\n')).toContain(`differs in ${names}`);
    await b.start();
    const { body } = await post(b.port, 'Onboard', { source_url: a.url, domain: 'localhost' });
    expect(body['warnings']).toEqual([`these settings have other values on this KMS than on ${a.url}: ${names}`]);
    await b.finish();
    await expect.poll(() => statusOf(b), PATIENT).toContain(`${a.url} differs in ${names}`);
    expect((await a.call('GetStatus'))['shared_settings']).toContainEqual({
      name: 'core.identity.issuer',
      value: identity.issuer,
    });
  });
});
