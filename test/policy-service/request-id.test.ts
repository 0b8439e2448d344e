import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { REQUEST_ID } from '../../src/kms/policy/webhook/webhook-calls.ts';
import { createWebhookExchange } from '../../src/kms/policy/webhook/webhook-exchange.ts';
import { NOBODY } from '../../src/kms/policy/webhook/webhook-generation.ts';
import { serving, withApp } from '../support/served-policy.ts';

it.each([
  ['file/app', JSON.stringify(NOBODY)],
  ['authorizeApp', JSON.stringify(NOBODY)],
  ['bootAuth/app', JSON.stringify(NOBODY)],
  [`app/0x${NOBODY.appId}`, null],
])('a response to %s that a proxy sends again counts for no other request', async (path, body) => {
  const { url } = await serving(withApp({}));
  let first: string | undefined;
  const proxy = createServer(async (request, response) => {
    const headers = { [REQUEST_ID.header]: String(request.headers[REQUEST_ID.header]) };
    const forwarded = { method: String(request.method), headers, body: (await text(request)) || null };
    response.end((first ??= await (await fetch(url + request.url, forwarded)).text()));
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  onTestFinished(() => void proxy.close());
  const exchange = createWebhookExchange(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}`, '0.5.0', 20_000);
  expect((await exchange(path, body)).json).not.toHaveProperty('error');
  await expect(exchange(path, body)).rejects.toHaveProperty('cause.message', 'the answer belongs to another request');
});
