// `dstack status` and `dstack doctor` report the certificate for mutual TLS.
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { getStatus } from '../../src/cli/agent-client/status.ts';
import { dstack } from '../support/bin/run-dstack.ts';
import { doctor, listening, site } from '../support/cli/doctor.ts';
import { eventually } from '../support/cluster/programs.ts';
import { IdentityFleet } from '../support/identity-fleet.ts';
import { runShown } from '../support/shown-command.ts';
import { TlsClient } from '../support/tls-client.ts';
import { agentDirectory, call, startAgent } from '../support/running-agent.ts';

async function status(endpoint: string) {
  const { text, ...result } = await getStatus(new DstackClient(endpoint), endpoint);
  return { ...result, row: text.at(-1) };
}

it('both show the identity, and fail from the first failed renewal until the next good one', async () => {
  const fleet = new IdentityFleet();
  onTestFinished(() => fleet.stop());
  await fleet.start(10);
  const { app, spiffeId, dstackSock: endpoint, tokensSock } = await fleet.add('shop');
  const at = (name: string): string => join(fleet.workspace.directory, name);
  const examine = () => doctor({ endpoint, collateral: at('collateral.json'), root: [at('tdx-root.pem')] });
  const shown = expect.stringContaining(`${spiffeId} until 2`);
  const identity = { spiffe_id: spiffeId, expires_at: expect.any(Number) };
  expect(await status(endpoint)).toMatchObject({ status: 0, row: shown, json: { identity } });
  expect((await examine()).checks).toContainEqual(
    expect.objectContaining({ subject: 'identity', status: 'ok', says: shown }),
  );
  expect(await status(tokensSock)).toMatchObject({ status: 0, row: expect.stringContaining('lacks the group') });

  fleet.revoke(app);
  const refusal = { code: 'MEASUREMENT_NOT_FOUND', error: expect.stringContaining('app not registered') };
  const row = expect.stringContaining('but its renewal fails');
  await eventually(async () =>
    expect(await status(endpoint)).toMatchObject({ status: 1, row, json: { identity, ...refusal } }),
  );
  const examined = await examine();
  expect(examined).toMatchObject({ status: 1, mend: { subject: 'identity', code: refusal.code } });
  writeFileSync(at('kms.json'), JSON.stringify({ core: fleet.workspace.core }));
  const [, advised = ''] = String(examined.mend?.remedy).split('`');
  expect(await runShown(advised.replace(/<.*>/, 'kms.json'), at('.'))).toContain(app.composeHash.toString('hex'));
  await eventually(async () =>
    expect(await status(endpoint)).toMatchObject({ status: 1, json: { identity: null, ...refusal } }),
  );
  expect((await dstack(['status', '--endpoint', endpoint])).status).toBe(1);

  fleet.allow(app);
  await eventually(async () => expect(await status(endpoint)).toMatchObject({ status: 0, row: shown }));
  await fleet.stopKms();
  await eventually(async () =>
    expect(await status(endpoint)).toMatchObject({ status: 3, json: { code: 'NOT_READY' } }),
  );
  expect(await examine()).toMatchObject({ status: 3, mend: { subject: 'identity', code: 'NOT_READY' } });
}, 120_000);

const NONE = { status: 0, json: { identity: null } };

it('neither fails under a KMS that has no identities', async () => {
  const { kms, kmsUrl, config, directory, at, startAgent: start } = await site();
  await start();
  const port = Number(new URL(kmsUrl).port);
  const client = new TlsClient(port);
  const roots = JSON.stringify((await client.call('GetTempCaCert')).json());
  await client.close();
  await kms.stop(0);
  const certified = { key: readFileSync(at('keys/rpc.key')), cert: readFileSync(at('keys/rpc.crt')) };
  // Upstream's KMS sends no code for a method that it lacks.
  const upstream = createServer(certified, ({ url = '' }, out) => {
    const method = /\w+(?=\?|$)/.exec(url)?.[0];
    if (method === 'GetTempCaCert') out.end(roots);
    else out.writeHead(400).end(JSON.stringify({ error: `Service not found: ${method}` }));
  });
  onTestFinished(() => void upstream.close().closeAllConnections());
  await once(upstream.listen(port, '127.0.0.1'), 'listening');

  expect((await call(directory.dstackSock, 'http://localhost/GetSvid', {})).json).toMatchObject({
    code: 'NOT_FOUND',
    error: 'the KMS issues no SVIDs',
  });
  expect(await status(directory.dstackSock)).toMatchObject(NONE);
  expect((await doctor({ config })).statuses['identity']).toBe('not checked');
}, 60_000);

it("status does not fail without a KMS, or under upstream's agent", async () => {
  const { dstackSock } = (await startAgent()).directory;
  expect(await status(dstackSock)).toMatchObject({ ...NONE, row: expect.stringContaining('not from a KMS') });
  const ask = async (path: string) => JSON.stringify((await call(dstackSock, `http://localhost${path}`, {})).json);
  const responses: Record<string, string> = { '/Info': await ask('/Info'), '/Version': await ask('/Version') };
  const upstream = await listening(
    ({ url = '' }, out) =>
      out.writeHead(url in responses ? 200 : 400).end(responses[url] ?? '{"error":"Service not found: GetSvid"}'),
    join(agentDirectory().path, 'upstream.sock'),
  );
  expect(await status(upstream)).toMatchObject({ ...NONE, row: expect.stringContaining('has no GetSvid') });
});
