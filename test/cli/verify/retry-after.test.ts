import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { verifyUrl } from '../../../src/verifier/library.ts';

const askUrl = (url: string) => verifyUrl(url, { composeHash: '00'.repeat(32) });

/** Refuses the first request with these headers. */
async function busyOnce(headers: Record<string, string>): Promise<string> {
  let requests = 0;
  const server = createServer((_, response) => response.writeHead(++requests === 1 ? 429 : 200, headers).end('page'));
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

it.each([{}, { 'Retry-After': '1' }])('asks again after a 429 with %j', async (headers) => {
  await expect(askUrl(await busyOnce(headers))).rejects.toThrow('no evidence to read');
});

it('gives up at once when the pause is too long', async () => {
  await expect(askUrl(await busyOnce({ 'Retry-After': '3600' }))).rejects.toThrow('status 429');
});
