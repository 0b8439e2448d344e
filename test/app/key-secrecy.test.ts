import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { createLogger } from '../../src/daemon/service-process.ts';
import { AppKeyDeriver } from '../../src/kms/keys/derive-app-keys.ts';
import { p256KeyFromPem } from '../../src/lib/crypto/p256-pem.ts';
import { K256Key } from '../../src/lib/crypto/sign-message.ts';
import { TlsClient } from '../support/tls-client.ts';
import { call } from '../support/running-agent.ts';
import { TokenServices } from '../support/token-services.ts';

it.each(['key', 'keys', 'seed', 'secret'])('the log hides a field named %s', (name) => {
  const lines: string[] = [];
  const fields = { [name]: 'hunter2' };
  createLogger('info', { write: (line) => void lines.push(line) }).info({ ...fields, inner: fields }, 'a mistake');
  expect(lines).toEqual([expect.not.stringContaining('hunter2')]);
});

it('no key reaches a log, metric or error of the KMS or the agent', async () => {
  const services = await TokenServices.create('https://tokens.example.com');
  const kms = await services.addReplica();
  const agent = await services.addGuest('shop');
  const ask = async (method: string, request: object) =>
    (await call(agent.socket, `http://localhost/${method}`, request)).json;
  const derived = Buffer.from(String((await ask('GetKey', { path: 'wallet' }))['key']), 'hex');
  expect(derived).toHaveLength(32);
  const tlsKey = String((await ask('GetTlsKey', {}))['key']);
  services.revoke(agent);
  const refusal = JSON.stringify(await ask('GetTlsKey', {}));

  const client = new TlsClient(kms.port);
  const kmsMetrics = String((await client.get('/metrics')).body);
  client.close();
  const agentMetrics = await (await fetch(`http://127.0.0.1:${agent.metricsPort}/metrics`)).text();
  await agent.kill('SIGTERM');
  await kms.kill('SIGTERM');

  const stored = (name: string): Buffer => readFileSync(join(kms.workspace.keys, name));
  const caKey = String(stored('root-ca.key'));
  const k256 = new K256Key(stored('root-k256.key'));
  const deriver = new AppKeyDeriver({ rootCaKey: p256KeyFromPem(caKey), k256 });
  const appId = Buffer.from(agent.appId, 'hex');
  const pems = [caKey, String(stored('rpc.key')), tlsKey];
  const secrets = [
    k256.scalar,
    deriver.k256(appId, 0).key.scalar,
    deriver.environment(appId, 0).secret,
    derived,
    ...pems.map((pem) => p256KeyFromPem(pem).scalar),
  ];
  const spellings = secrets.flatMap((secret) => [
    Buffer.from(secret).toString('hex'),
    Buffer.from(secret).toString('base64'),
    secret.join(),
    JSON.stringify(Uint8Array.from(secret)),
  ]);
  for (const [name, output, proof] of [
    ['log of the KMS', kms.output(), 'GetAppKey'],
    ['log of the agent', agent.output(), 'GetTlsKey'],
    ['metrics of the KMS', kmsMetrics, 'GetAppKey'],
    ['metrics of the agent', agentMetrics, 'GetKey'],
    ['refusal', refusal, 'not registered'],
  ] as const) {
    expect(output, name).toContain(proof);
    expect(
      [...spellings, 'PRIVATE KEY'].filter((text) => output.includes(text)),
      name,
    ).toEqual([]);
  }
}, 180_000);
