// What a proxy between a KMS and its policy service does to revisions. The oracle is the keys that the KMS releases.
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished, vi } from 'vitest';
import { revoke } from '../../../src/cli/policy/command.ts';
import { renumber } from '../../../src/cli/policy/renumber.ts';
import { MAX_REVISION, SEEN_HEADER } from '../../../src/kms/authorization/revision.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { hasSeen, numberedKms, REVOKED, served, SETTLED } from '../../support/kms/numbered-policy.ts';

vi.setConfig({ testTimeout: 120_000 });

async function behindProxy() {
  const { kms, file, service } = await numberedKms('service');
  const proxy = { target: String(service?.url), dropsHeader: false };
  const server = createServer(({ method, url, headers }, response) => {
    const { [SEEN_HEADER]: _, ...others } = headers;
    const onward = request(proxy.target + url, { method, headers: proxy.dropsHeader ? others : headers, agent: false });
    onward.on('response', (answer) => answer.pipe(response.writeHead(Number(answer.statusCode))));
    response.req.pipe(onward.on('error', () => response.destroy()));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  kms.core = { auth_api: { type: 'webhook', webhook: { url } } };
  await kms.start();
  await hasSeen(kms, 1);
  return { kms, file, service, proxy, complaints: async () => (await kms.complaints()).join() };
}

it('a dropped header is named before any edit, and no newer revision passes without it', async () => {
  const { kms, file, proxy, complaints } = await behindProxy();
  proxy.dropsHeader = true;
  await expect.poll(complaints, SETTLED).toMatch(/a proxy .* drops .*the next edit/);
  expect(await served(kms)).toEqual([true, true]);
  await revoke(undefined, { policy: file, json: true, appId: hex(REVOKED.appId) });
  expect(await served(kms)).toEqual([false, false]);
  await expect.poll(complaints, SETTLED).toMatch(/a proxy .* cannot confirm that revision 2 descends/);
  expect(await complaints()).not.toContain('renumber');
  proxy.dropsHeader = false;
  await expect.poll(() => served(kms), SETTLED).toEqual([true, false]);
  await expect.poll(complaints, SETTLED).toBe('');
});

it('after the highest revision, a KMS releases nothing, and advises no renumbering', async () => {
  const { kms, file, service, complaints } = await behindProxy();
  const honest = kms.policy;
  await renumber({ policy: file, json: true, after: MAX_REVISION - 1 });
  await hasSeen(kms, MAX_REVISION);
  kms.policy = honest;
  await revoke(undefined, { policy: file, json: true, appId: hex(REVOKED.appId) });
  await service?.restart(file);
  await expect.poll(complaints, SETTLED).toContain('"After the highest revision"');
  expect(await served(kms)).toEqual([false, false]);
  expect(await complaints()).not.toContain('renumber');
});
