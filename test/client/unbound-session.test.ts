import { expect, it } from 'vitest';
import { attestedClient, machineOf, testApp } from '../support/development-kms.ts';
import { startImpostor } from '../support/kms/impostor.ts';
import { Replica, STANDALONE } from '../support/kms/replica.ts';
import { clientOn } from '../support/kms/rotation.ts';

const APP = testApp('unbound');

it('a KMS that wants the session bound says so by a code, and no other refusal has it', async () => {
  const kms = await Replica.onboarding([APP], { core: { require_session_binding: true } });
  await kms.makeKeys();
  const client = await attestedClient(kms.port, machineOf(APP));
  const [unbound, malformed] = [await client.call('GetKey', { name: 'a' }), await client.call('GetKey', { name: 1 })];
  client.close();
  expect(unbound.json()).toMatchObject({ code: 'UNAUTHORIZED', reason: 'SESSION_NOT_BOUND' });
  expect(Object.keys(malformed.json())).toEqual(['error', 'code']);
});

it.each([
  ['the code, in any words', { error: 'bind first', reason: 'SESSION_NOT_BOUND' }, true],
  ['no code', { error: 'session is not bound' }, false],
])('whether the client binds after a refusal with %s', async (_, refusal, binds) => {
  const kms = new Replica({ core: STANDALONE });
  kms.policy = '{}';
  await kms.start();
  const server = Object.assign(await startImpostor(kms), { status: 400 });
  server.forge = { GetKey: () => ({ ...refusal, code: 'UNAUTHORIZED' }) };
  const client = clientOn(Number(new URL(server.url).port), machineOf(APP), null);
  await expect(client.getKey('a')).rejects.toMatchObject({ name: 'KmsClientError', kmsCode: 'UNAUTHORIZED' });
  expect(server.asked.includes('GetSessionChallenge')).toBe(binds);
});
