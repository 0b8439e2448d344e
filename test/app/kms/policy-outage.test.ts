import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { RECORDED_AT, recordedCore, recordedKeyDirectory } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { Replica } from '../../support/kms/replica.ts';

it('public calls say that the policy service gave no answer, without naming it', async () => {
  // It names no root, lacks the fields of GetMeta, and answers about an unregistered application as upstream's does.
  const server = createServer(({ url }, response) => void response.writeHead(url === '/' ? 200 : 503).end('{}'));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const webhook = { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, calls: 'authorize' };
  const { port } = await Replica.start({
    core: recordedCore(recordedKeyDirectory(), { auth_api: { type: 'webhook', webhook } }),
    overrides: { clock: () => RECORDED_AT },
  });
  const client = new TlsClient(port);
  onTestFinished(() => client.close());
  expect((await client.call('GetMeta')).json()).toEqual({
    code: 'INTERNAL_ERROR',
    error: 'could not ask the policy; see the log of the KMS',
  });
  expect((await client.call('GetSealedEnvPubKey', { app_id: '11'.repeat(20) })).json()).toEqual({
    code: 'INTERNAL_ERROR',
    error: expect.stringMatching(/it is not registered, or the policy is unavailable$/),
  });
});
