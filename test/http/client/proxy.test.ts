import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished, vi } from 'vitest';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { callUrl } from '../../../src/cli/call-url.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { HttpClient } from '../../../src/http/client/client.ts';
import { createKmsCall } from '../../../src/client/kms-call.ts';
import { proxyOfEnvironment } from '../../../src/http/client/environment.ts';
import { defaultRoute } from '../../../src/http/client/route.ts';
import { startKms } from '../../support/bin/kms.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { vendors } from '../../support/cli/doctor.ts';
import { createWorkspace, NOW } from '../../support/development-kms.ts';
import { archiveOf, hashOf, serveArchive, SMALL_IMAGE, temporaryFolder } from '../../support/images/small-image.ts';
import { PolicyService } from '../../support/policy-service.ts';
import { verifier } from '../../support/running-agent.ts';
import { behindProxy, PROXY_PASSWORD } from '../../support/tinyproxy.ts';

vi.setConfig({ testTimeout: 60_000 });

async function policyService(): Promise<string> {
  const service = new PolicyService();
  onTestFinished(() => service.stop());
  return service.start();
}

it('a KMS reaches its policy service through the proxy, and logs no password', async (context) => {
  const url = await (await behindProxy(context))(await policyService());
  const kms = await startKms({}, { type: 'webhook', webhook: { url } });
  expect((await kms.client.get('/prpc/GetMeta?json')).body.toString()).toContain('"chain_id":1');
  expect(kms.log()).toContain('goes through a proxy');
  for (const secret of [PROXY_PASSWORD, btoa(`kms:${PROXY_PASSWORD}`)]) expect(kms.log()).not.toContain(secret);
});

it('kms check reaches a PCCS with a private CA through the proxy', async (context) => {
  const pccs = await (await behindProxy(context))(await vendors(NOW));
  const { core, directory } = createWorkspace();
  const file = join(directory, 'kms.json');
  const attestation = { ...(core['attestation'] as object), collateral_file: null, urls: { pccs } };
  writeFileSync(file, JSON.stringify({ core: { ...core, attestation } }));
  const { stdout } = await dstack(['kms', 'check', '-c', file, '--json']);
  expect(JSON.parse(stdout.toString())).toMatchObject({
    checks: expect.arrayContaining([expect.objectContaining({ subject: 'collateral', status: 'ok' })]),
  });
  // This process was started without the CA.
  expect(await new HttpClient().request(pccs, { timeoutMs: 10_000, maxBytes: 1024 }).catch(messageChain)).toContain(
    'NODE_EXTRA_CA_CERTS',
  );
});

it('the thread that measures an image downloads it through the proxy', async (context) => {
  const url = await (await behindProxy(context))((await serveArchive(archiveOf(SMALL_IMAGE))).url);
  const osImageHash = hashOf(SMALL_IMAGE);
  const job = {
    osImageHash,
    memorySize: 2 ** 32,
    folder: join(temporaryFolder(), 'image'),
    url: `${url}/${osImageHash}.tar.gz`,
  };
  const script = `const { measureOnThread } = await import("${new URL('../../../dist/src/verifier/images/image-thread.js', import.meta.url)}");
    console.log((await measureOnThread(${JSON.stringify(job)}, 50_000, new AbortController().signal)).kernel.length);`;
  expect((await promisify(execFile)(process.execPath, ['--input-type=module', '-e', script])).stdout).toContain('48');
});

it('RA-TLS calls and commands send SNI through the proxy, unless NO_PROXY lists the host', async (context) => {
  const url = await (await behindProxy(context))(await policyService());
  const evidence = { attest: () => Promise.reject(new Error('not needed')) };
  const options = {
    url,
    evidence,
    verifier,
    appraisal: STRICT_POLICY,
    random: (length: number) => new Uint8Array(length),
  };
  const session = { trust: { rootPem: null, check: async () => null }, client: null, bind: false };
  const outcomes = (): Promise<string[]> =>
    Promise.all(
      [
        createKmsCall(options)('GetMeta', {}, session, AbortSignal.timeout(10_000)),
        callUrl(new URL(url), { timeoutMs: 10_000, maxAnswer: 1024 }),
      ].map((call) => call.then(() => 'answered', messageChain)),
    );
  expect(await outcomes()).toEqual(['answered', 'answered']);
  vi.stubEnv('HTTPS_PROXY', process.env['HTTPS_PROXY']?.replace(PROXY_PASSWORD, 'mistyped'));
  for (const outcome of await outcomes()) expect(outcome).toMatch(/the proxy refused localhost:\d+: 40[17]/);
  vi.stubEnv('NO_PROXY', new URL(url).host);
  for (const outcome of await outcomes()) expect(outcome).not.toMatch(/^answered|proxy/);
});

it.each([
  ['kms.lan:8000', 'kms.lan', true],
  ['kms.lan:443', 'kms.lan', false],
  ['[fd00::1]:8000', 'fd00::1', true],
  ['[fd00::1]', 'fd00::1', true],
  ['lan', 'kms.lan.', true],
])('NO_PROXY=%s for %s at port 8000: %s', (NO_PROXY, host, isDirect) => {
  expect(
    proxyOfEnvironment({ HTTPS_PROXY: 'proxy:3128', NO_PROXY })?.bypasses({ host, port: 8000, scheme: 'https' }),
  ).toBe(isDirect);
});

it('a proxy on another machine is not asked for loopback addresses', async () => {
  const route = defaultRoute({ HTTPS_PROXY: 'http://proxy.invalid:3128' });
  // With this signal, an attempt to use the proxy fails before it connects.
  const open = (host: string): unknown => route?.({ host, port: 443, scheme: 'https' }, AbortSignal.abort());
  for (const host of ['localhost', '127.0.0.1', '::1']) expect(await open(host)).toBeNull();
  await expect(open('kms.invalid')).rejects.toMatchObject({ name: 'AbortError' });
});
