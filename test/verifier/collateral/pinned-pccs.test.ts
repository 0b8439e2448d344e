import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { publicServices } from '../../../src/attestation/public-services.ts';
import { siteServices } from '../../../src/guest-agent/provisioning/site-services.ts';
import { HttpClient } from '../../../src/http/client/client.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { askPccs, getOfPccs } from '../../../src/verifier/collateral/pccs-endpoint.ts';
import { attestationTable } from '../../../src/verifier/config/attestation-config.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { pccsOf, tdxHost, withoutChain } from '../../support/attestation/tdx-hosts.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { createWorkspace } from '../../support/development-kms.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';
import { NOW, pki, signedCollateral, WANTED } from '../../support/signed-collateral.ts';
import { behindProxy } from '../../support/tinyproxy.ts';
import { requireProgram } from '../../support/require-program.ts';
import { ONE_CHECK } from '../../support/verifier/one-check.ts';

vi.setConfig({ testTimeout: 60_000 });
beforeEach((context) => requireProgram(context, 'openssl'));
const host = tdxHost(5);

/** A PCCS as Intel's older packages install it, a year later. */
async function installedPccs(now = NOW) {
  const cwd = temporaryFolder();
  const openssl = (line: string): string => execFileSync('openssl', line.split(' '), { cwd, stdio: 'pipe' }).toString();
  openssl('req -new -newkey rsa:2048 -nodes -keyout key -subj /O=Example -out request');
  writeFileSync(join(cwd, 'index'), '');
  writeFileSync(
    join(cwd, 'conf'),
    '[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\ndefault_md=sha256\nrand_serial=yes\npolicy=any\n[any]\norganizationName=optional\n',
  );
  openssl(
    'ca -batch -config conf -selfsign -keyfile key -in request -out cert -startdate 20200101000000Z -enddate 20210101000000Z',
  );
  const fingerprint = openssl('x509 -in cert -noout -fingerprint -sha256').trim().split('=')[1];
  const clients: string[] = [];
  const server = createServer(
    { key: readFileSync(join(cwd, 'key')), cert: readFileSync(join(cwd, 'cert')) },
    pccsOf([host], { collateral: signedCollateral(now) }),
  );
  server.on('request', ({ socket }) => clients.push(socket.remoteAddress ?? ''));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { url, pinned: `${url}/sgx/certification/v4/#sha256=${fingerprint}`, fingerprint, clients, server };
}

function client() {
  const http = new HttpClient();
  onTestFinished(() => http.close());
  const options = { http, waitMs: 0, requestMs: 20_000, signal: new AbortController().signal };
  return { http, ask: (url: string) => askPccs(url, WANTED, options).catch(messageChain) };
}

it('no variable turns the check of certificates off', async () => {
  const [{ url }, { ask }] = [await installedPccs(), client()];
  vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(await ask(url)).toMatch(/not trusted/);
});

it('a pinned PCCS delivers, also on later connections, and stays untrusted without the pin', async () => {
  const [{ url, pinned, server }, { ask }] = [await installedPccs(), client()];
  expect(await ask(pinned)).toEqual(signedCollateral());
  expect(await ask(url)).toMatch(/not trusted.*#sha256=.*openssl s_client -connect 127\.0\.0\.1:\d+ /);
  server.closeAllConnections();
  await vi.waitFor(async () => expect(await ask(pinned)).toEqual(signedCollateral()), 10_000);
});

it('nothing is sent to a server with another certificate, and a pin holds for no other address', async () => {
  const [one, other, { http, ask }] = [await installedPccs(), await installedPccs(), client()];
  expect(await ask(`${one.url}#sha256=${other.fingerprint}`)).toContain('is not the pinned one');
  const request = { timeoutMs: 20_000, maxBytes: 1024 };
  await expect(getOfPccs(http, `${other.url}#sha256=${one.fingerprint}`, one.url, request)).rejects.toThrow(
    'no answer',
  );
  expect(one.clients).toEqual([]);
});

it('commands reach a pinned PCCS through a proxy', async (context) => {
  await behindProxy(context);
  const [{ pinned, clients }, { core, directory }] = [await installedPccs(Date.now() / 1000), createWorkspace()];
  const file = (name: string, content: string | Uint8Array): string => {
    writeFileSync(join(directory, name), content);
    return join(directory, name);
  };
  const evidence = [file('quote', withoutChain(host.quote)), '--root', file('root', pki.root)];
  const verified = await dstack(['verify', ...evidence, ...ONE_CHECK, '--pccs', pinned, '--json']);
  expect(JSON.parse(verified.stdout.toString())).toMatchObject({ accepted: true });
  const trust = {
    insecure_allow_external_trust_anchors: true,
    root_ca: { tdx: file('root.pem', certificatePem(pki.root)) },
  };
  const config = file(
    'kms.json',
    JSON.stringify({ core: { ...core, attestation: { ...trust, urls: { pccs: pinned } } } }),
  );
  expect(JSON.parse((await dstack(['kms', 'check', '-c', config, '--json'])).stdout.toString())).toMatchObject({
    checks: expect.arrayContaining([expect.objectContaining({ subject: 'collateral', status: 'ok' })]),
  });
  expect(new Set(clients)).toEqual(new Set(['127.0.0.2']));
});

it.each([
  'https://pccs.test#',
  'https://pccs.test#sha256=00',
  `https://pccs.test#sha1=${'0'.repeat(64)}`,
  `http://pccs.test#sha256=${'0'.repeat(64)}`,
])('%s is refused, and not used without a pin', (url) => {
  for (const pccs of [url, [url]]) expect(attestationTable.safeParse({ urls: { pccs } }).success).toBe(false);
  expect(siteServices({ pccsUrls: [], amdKdsUrl: '' }, { pccsUrl: url, amdKdsUrl: '' }, SILENT).pccsUrls).not.toContain(
    url,
  );
});

it('the library refuses a pin, which it cannot enforce', () => {
  expect(() => publicServices(fetch, { pccsUrl: `https://pccs.test#sha256=${'0'.repeat(64)}` })).toThrow('cannot pin');
});
