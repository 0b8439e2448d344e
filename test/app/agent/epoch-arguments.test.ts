import { expect, it, onTestFinished } from 'vitest';
import { askKey } from '../../../src/cli/agent-client/ask-key.ts';
import { fetchVariables } from '../../../src/cli/run/environment.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { call, onSocket, startAgent } from '../../support/running-agent.ts';

const CONNECT = '/dstack.guestagent.v1.GuestAgent';

it('no path of the agent drops an epoch', async () => {
  const agent = await startAgent();
  const { json: plain } = await onSocket(agent, '/GetKey', { path: 'db' });
  expect(Object.keys(plain)).toEqual(['key', 'signature_chain']);
  const named = await onSocket(agent, '/GetKey', { path: 'db', root_epoch: 0 });
  expect(named.json).toEqual({ ...plain, root_epoch: 0, app_epoch: 0 });
  for (const [path, body] of [
    ['/GetKey', { path: 'db', root_epoch: 1 }],
    ['/GetKey', { path: 'db', app_epoch: 1 }],
    ['/GetKey', { path: 'db', rootEpoch: 1 }],
    ['/GetKey', { path: 'db', epoch: 1 }],
    ['/GetKey', { path: 'db', root_epochs: 1 }],
    [`${CONNECT}/GetKey`, { path: 'db', appEpch: 1 }],
    ['/GetKey?path=db&app_epoch=1', null],
    ['/GetKey?root_epoch=0', { path: 'db' }],
    [`${CONNECT}/GetKey`, { path: 'db', appEpoch: 1 }],
    [`${CONNECT}/GetTlsKey`, { subject: 'db', appEpoch: 0 }],
    ['/GetTlsKey', { subject: 'db', root_epoch: 0 }],
    ['/GetTlsKey?root_epoch=0', { subject: 'db' }],
    ['/Sign', { algorithm: 'ed25519', data: '00', app_epoch: 0 }],
    ['/v1/IssueCert', { subject: 'db', app_epoch: 0 }],
    ['/Info', { root_epoch: 0 }],
    ['/Info?root_epoch=0', null],
    ['/Info?root_epoch=0', {}],
  ] as const) {
    const { status, json } = await onSocket(agent, path, body);
    expect([status, JSON.stringify(json)], `${path} ${JSON.stringify(body)}`).toEqual([
      400,
      expect.stringMatching(/epoch/i),
    ]);
  }
  for (const method of ['DeriveKey', 'DeriveK256Key']) {
    const url = `http://localhost/prpc/Tappd.${method}?json`;
    expect((await call(agent.directory.tappdSock, url, { path: 'db', root_epoch: 0 })).status, method).toBe(400);
  }
}, 60_000);

it('a command takes no key from an agent that ignores the epoch, and no empty key', async () => {
  const older = await startFakeServer();
  older.respond = (_, response) => void response.end(JSON.stringify({ key: '11'.repeat(32), signature_chain: [] }));
  onTestFinished(older.close);
  expect(await askKey('db', { endpoint: older.url })).toMatchObject({ epochs: null });
  await expect(askKey('db', { endpoint: older.url, appEpoch: 0 })).rejects.toThrow('no key of a named epoch');
  older.respond = (_, response) => void response.end('{"key":"","signature_chain":[]}');
  await expect(askKey('db', { endpoint: older.url })).rejects.toMatchObject({
    code: 'INVALID_ANSWER',
  });
});

it('run refuses an epoch that no key would use', async () => {
  const options = { key: [], keyEncoding: 'hex', sealedEnv: [], rootEpoch: 0 } as const;
  await expect(fetchVariables(options, () => undefined)).rejects.toThrow('choose the keys of --key');
});
