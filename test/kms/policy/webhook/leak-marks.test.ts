import { expect, it, onTestFinished } from 'vitest';
import { createWebhookPolicy } from '../../../../src/kms/policy/webhook/webhook-policy.ts';
import { startFakeServer } from '../../../support/http-fake.ts';
import { serving, withApp } from '../../../support/served-policy.ts';

it.each([0, 1, 3_000])('any three pages in a row have all of %i marks', async (count) => {
  const ids = Array.from({ length: count }, (_, app) => (app + 1).toString(16).padStart(40, '0'));
  const entry = { composeHashes: [], currentAppEpoch: 8, leak: { appEpoch: 7, composeHashes: [] } };
  const { url } = await serving(withApp({}, { apps: Object.fromEntries(ids.map((id) => [id, entry])) }));
  const policy = createWebhookPolicy({ url, version: '0.5.0' });
  const calls = policy.epochSource.kind === 'asked' ? policy.epochSource : expect.unreachable();
  const [, ...pages] = await Promise.all([0, 1, 2, 3].map(() => calls.nextLeakMarks()));
  expect(Object.assign({}, ...pages)).toEqual(Object.fromEntries(ids.map((id) => [id, 7])));
  expect(calls.unlistedPolicy()).toBe('');
});

it.each([
  ['is down', 502, {}, 4 + 2 + 2, /^$/],
  ['is of another make', 200, {}, 1, /^[0-9a-f]{64}$/],
])('a service that %s gets only its usual request', async (_, status, body, count, name) => {
  const [server, paths] = [await startFakeServer(), [] as unknown[]];
  onTestFinished(() => server.close());
  server.respond = ({ url }, response) => void (paths.push(url), response.writeHead(status).end(JSON.stringify(body)));
  const { epochSource } = createWebhookPolicy({ url: server.url, version: '0.5.0' });
  for (let turn = 0; turn < 3 && epochSource.kind === 'asked'; turn++) await epochSource.nextLeakMarks();
  expect(paths).toEqual(Array.from({ length: count }, () => '/'));
  expect(epochSource.kind === 'asked' && epochSource.unlistedPolicy()).toMatch(name);
});
