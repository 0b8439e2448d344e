import { expect, it } from 'vitest';
import { createWebhookPolicy } from '../../../../src/kms/policy/webhook/webhook-policy.js';
import { serving, withApp } from '../../../support/served-policy.js';

it.each([0, 1, 3_000])('any three pages in a row have all of %i marks', async (count) => {
  const ids = Array.from({ length: count }, (_, app) => (app + 1).toString(16).padStart(40, '0'));
  const entry = { composeHashes: [], currentAppEpoch: 8, leak: { appEpoch: 7, composeHashes: [] } };
  const { url } = await serving(withApp({}, { apps: Object.fromEntries(ids.map((id) => [id, entry])) }));
  const policy = createWebhookPolicy({ url, version: '0.5.0' });
  const calls = policy.epochSource.kind === 'asked' ? policy.epochSource : expect.unreachable();
  expect(await calls.nextLeakMarks(), 'the service may be of 0.4').toEqual({});
  await policy.info();
  const [, ...pages] = await Promise.all([0, 1, 2, 3].map(() => calls.nextLeakMarks()));
  expect(Object.assign({}, ...pages)).toEqual(Object.fromEntries(ids.map((id) => [id, 7])));
});
