import { createHash } from 'node:crypto';
import { cpSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { expect, it, onTestFinished } from 'vitest';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.ts';
import { parseKmsConfig } from '../../../src/kms/config/kms-config.ts';
import { attestedClient, clock, configOf, createWorkspace, machineOf, testApp } from '../../support/development-kms.ts';
import { callAdmin } from '../../support/kms/admin-client.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';

const TOKEN = 'the token of the administrators';

it('serves from [listeners.*] and a keyring, with the same keys after cert_dir is lost', async () => {
  const { directory, keys, core } = createWorkspace();
  const [port, adminPort, keyring] = [await sparePort(), await sparePort(), join(directory, 'keyring')];
  const hash = createHash('sha256').update(TOKEN).digest('hex');
  const start = async (admin: object): Promise<KmsApp> => {
    const listeners = {
      default: { address: '127.0.0.1', port },
      admin: { port: adminPort, auth_token_hash: hash, ...admin },
    };
    const document = { listeners, core: { ...core, keyring_dir: keyring, auth_api: { type: 'dev' }, onboard: {} } };
    const app = createKmsApp(parseKmsConfig(document, 'kms.toml'), { clock });
    onTestFinished(() => app.stop(0));
    await app.start();
    return app;
  };
  const adminStatus = async (token: string): Promise<number> => {
    const dispatcher = new Agent({ connect: { ca: readFileSync(join(keyring, 'epochs/0/root-ca.crt')) } });
    const headers = { authorization: `Bearer ${token}` };
    const answer = await request(`https://127.0.0.1:${adminPort}/prpc/Admin.GetStatus?json`, { dispatcher, headers });
    await answer.body.dump();
    await dispatcher.close();
    return answer.statusCode;
  };
  const diskKey = async (): Promise<unknown> => {
    const client = await attestedClient(port, machineOf(testApp('a')));
    const answer = await client.call('GetAppKey', { api_version: 1 });
    client.close();
    return answer.json()['disk_crypt_key'];
  };

  const first = await start({});
  await expect(callAdmin(adminPort, 'GetStatus')).rejects.toThrow('ECONNREFUSED');
  const body = JSON.stringify({ domain: '127.0.0.1' });
  await (await request(`http://127.0.0.1:${port}/prpc/Onboard.Bootstrap?json`, { method: 'POST', body })).body.dump();
  await (await request(`http://127.0.0.1:${port}/finish`)).body.dump();
  await expect.poll(() => first.life, { timeout: 20_000 }).toBe('serving');
  expect([await adminStatus(TOKEN), await adminStatus(hash)]).toEqual([200, 401]);
  const key = await diskKey();
  expect(key).toMatch(/^[0-9a-f]{64}$/);
  await first.stop(0);

  cpSync(keys, `${keys}-own`, { recursive: true });
  rmSync(keys, { recursive: true });
  await start({ tls: { key: join(keyring, 'rpc.key'), certs: `${keys}-own/rpc.crt` } });
  expect([await diskKey(), await adminStatus(TOKEN)]).toEqual([key, 200]);
});

it.each([
  [{}, 'onboarding'],
  [{ open_before_keys: false }, 'ECONNREFUSED'],
])('with core.admin %j, the plain admin port of a KMS without keys gives %s', async (setting, expected) => {
  const port = await sparePort();
  const app = createKmsApp(
    configOf(createWorkspace(), { admin: { enabled: true, port, auth_token: TOKEN, ...setting } }),
    { clock },
  );
  onTestFinished(() => app.stop(0));
  await app.start();
  expect(await callAdmin(port, 'GetStatus', {}, { 'x-admin-token': TOKEN }).then(({ text }) => text, String)).toContain(
    expected,
  );
});
