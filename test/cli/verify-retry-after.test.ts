import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { askUrl } from '../../src/cli/verify/ask-url.js';

/** Refuses the first request with these headers. */
async function busyOnce(headers: Record<string, string>): Promise<string> {
  let requests = 0;
  const server = createServer((_, response) => response.writeHead(++requests === 1 ? 429 : 200, headers).end('page'));
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

it('asks again after Retry-After', async () => {
  const { evidence } = await askUrl(await busyOnce({ 'Retry-After': '1' }));
  expect(Buffer.from(evidence).toString()).toBe('page');
});

it.each([{}, { 'Retry-After': '3600' }])('gives up at once with %j', async (headers) => {
  await expect(askUrl(await busyOnce(headers))).rejects.toThrow('status 429');
});
