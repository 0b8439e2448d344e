import { readFileSync } from 'node:fs';
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { RequestListener } from 'node:http';
import { expect, it, onTestFinished } from 'vitest';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { readConfigFiles } from '../../../src/lib/config/config-files.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { withoutChain } from '../../support/attestation/tdx-hosts.ts';
import { doctor, listening, site, vendors } from '../../support/cli/doctor.ts';
import { configOf, createWorkspace, machineOf, NOW, SEED, testApp } from '../../support/development-kms.ts';
import { Replica } from '../../support/kms/replica.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const row = async (subject: string, ...given: Parameters<typeof doctor>) =>
  (await doctor(...given)).checks.find((check) => check.subject === subject);

async function startKms(core: object, now = NOW) {
  const workspace = createWorkspace();
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const settings = { onboard, insecure_skip_self_authorization: true, auth_api: { type: 'dev' }, ...core };
  const kms = createRootedKms(configOf(workspace, settings), { clock: () => now });
  onTestFinished(() => kms.stop(0));
  await kms.start();
  return { url: `https://localhost:${portOf(kms)}`, rootCa: join(workspace.keys, 'root-ca.crt') };
}

it('a KMS that is not ready fails, unless a replica serves', async () => {
  const { config, write, startAgent } = await site();
  await startAgent();
  const { url, rootCa } = await startKms({ audit: { directory: write('file', '') } });
  const { status, mend } = await doctor({ config, kmsUrl: [url], rootCa });
  expect([status, mend?.code, mend?.remedy]).toEqual([
    3,
    'KMS_NOT_READY',
    expect.stringContaining('dstack kms status'),
  ]);
  const unpinned = await site({ compose: { key_provider_id: '' } });
  const both = { config: unpinned.config, kmsUrl: [url, unpinned.kmsUrl] };
  expect(await row('KMS', both)).toMatchObject({ status: 'warning', code: 'KMS_NOT_READY' });
});

it('a KMS without /ready does not fail', async () => {
  const { config, kms, at } = await site();
  const client = new TlsClient(portOf(kms));
  onTestFinished(() => client.close());
  const roots = JSON.stringify((await client.call('GetTempCaCert')).json());
  const identity = { key: readFileSync(at('keys/rpc.key')), cert: readFileSync(at('keys/rpc.crt')) };
  const server = createServer(identity, ({ url }, out) =>
    url === '/ready' ? out.writeHead(404).end() : out.end(roots),
  );
  onTestFinished(() => void server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const kmsUrl = [`https://localhost:${(server.address() as AddressInfo).port}`];
  expect(await row('KMS', { config, kmsUrl })).toMatchObject({
    status: 'ok',
    says: expect.stringContaining('does not tell whether it is ready'),
  });
});

it('an expired KMS points to the clocks', async () => {
  const { config } = await site();
  const { url, rootCa } = await startKms({}, NOW - 20 * 365 * 86_400);
  expect((await row('KMS', { config, kmsUrl: [url], rootCa }))?.remedy).toContain('whichever clock is wrong');
});

it('a simulated KMS needs its root', async () => {
  const { directory, at, kmsUrl } = await site();
  const given = {
    endpoint: directory.dstackSock,
    collateral: at('collateral.json'),
    kmsUrl: [kmsUrl],
    rootCa: at('keys/root-ca.crt'),
  };
  expect((await row('KMS', given))?.remedy).toContain('name that root with --root');
  expect((await row('KMS', { ...given, root: [at('tdx-root.pem')] }))?.status).toBe('ok');
});

it('a collateral file that ends soon is a warning', async () => {
  const { config, startAgent, write } = await site();
  await startAgent();
  const issued = async (daysAgo: number) => {
    write('collateral.json', recordingJson(vendorAnswers(SEED, { now: NOW - daysAgo * 86_400 })));
    return row('collateral', { config });
  };
  expect(await issued(22)).toMatchObject({ status: 'ok' });
  expect(await issued(24)).toMatchObject({ status: 'warning', says: expect.stringMatching(/only until .*: renew it/) });
});

it('a PCCS under an unknown CA needs a pin or that CA', async () => {
  const { config, kmsUrl: underOwnCa } = await site();
  expect((await row('collateral', { config, pccs: [underOwnCa] }))?.remedy).toContain("Pin the service's certificate");
});

it('a quote without a PCK certificate needs the quote provider library', async () => {
  const { config } = await site();
  const made = await machineOf(testApp('bare')).attest(new Uint8Array(64));
  if (made.platform.kind !== 'tdx') throw new Error('not a TDX machine');
  const platform = { ...made.platform, quote: withoutChain(made.platform.quote) };
  const attestation = hex(encodeAttestation({ ...made, platform }));
  const endpoint = await listening(({ url = '' }, out) =>
    url.includes('Attest')
      ? out.end(JSON.stringify({ attestation }))
      : out.writeHead(400).end('{"error":"no such method"}'),
  );
  for (const pccs of [[], [await vendors(NOW)]])
    expect((await doctor({ config, endpoint, pccs })).mend?.remedy).toContain('quote provider library');
});

it('a given file that is also a default one is named once', () => {
  const file = join(createWorkspace().directory, 'images.json');
  expect(readConfigFiles(file, [file]).files).toEqual([file]);
});

it('a KMS whose policy refuses the KMS itself is not ready', async () => {
  const kms = await Replica.bootstrap([]);
  kms.policy = '{}';
  kms.core['insecure_skip_self_authorization'] = false;
  await kms.start();
  const { config, startAgent } = await site();
  await startAgent();
  expect(await doctor({ config, kmsUrl: [kms.url] })).toMatchObject({ status: 3, mend: { code: 'KMS_NOT_READY' } });
});

it('the root of an unpinned application is not called pinned', async () => {
  const provisioning = { insecure_allow_unpinned_kms: true };
  const { config, startAgent } = await site({ compose: { key_provider_id: '' } }, { provisioning });
  await startAgent();
  expect((await row('KMS', { config }))?.says).toContain('the root that the agent reports, which nothing here pins');
});

it('a folder with files in it is never to be removed', async () => {
  const { config, directory, at, startAgent } = await site();
  await startAgent();
  const remedy = async (endpoint: string) => (await doctor({ config, endpoint })).mend?.remedy;
  expect(await remedy(at('keys'))).toBe("Use the path of the guest agent's dstack.sock.");
  expect(await remedy(directory.path)).toBe(`Use ${directory.dstackSock}.`);
});

const ownVendors = () => vendors(NOW).then((url) => ({ pccs: [url], amdKds: url }));

it('a KMS without evidence fails, unless the agent would accept it', async () => {
  const { url, rootCa } = await startKms({ attest_rpc_cert: false });
  for (const [isAllowed, expected] of [
    [false, { status: 'failed', code: 'KMS_NOT_TRUSTED', says: `${url}: its certificate has no evidence` }],
    [true, { status: 'warning', says: expect.stringContaining('and no evidence') }],
  ] as const) {
    const { config } = await site({}, { provisioning: { insecure_allow_unattested_kms: isAllowed } });
    expect(await row('KMS', { config, ...(await ownVendors()), kmsUrl: [url], rootCa })).toMatchObject(expected);
  }
});

it.each<[string, RequestListener]>([
  ['it gives no answer', ({ socket }) => socket.destroy()],
  ['it answers with status 502', (_request, out) => out.writeHead(502).end('Bad Gateway')],
])('a KMS is unreachable if %s', async (reason, respond) => {
  const { config, at } = await site();
  const server = createServer(
    { key: readFileSync(at('keys/rpc.key')), cert: readFileSync(at('keys/rpc.crt')) },
    respond,
  );
  onTestFinished(() => void server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const kmsUrl = [`https://localhost:${(server.address() as AddressInfo).port}`];
  expect(await row('KMS', { config, ...(await ownVendors()), kmsUrl })).toMatchObject({
    status: 'failed',
    code: 'KMS_UNREACHABLE',
    says: expect.stringContaining(reason),
  });
});
