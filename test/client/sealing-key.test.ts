import { expect, it, onTestFinished } from 'vitest';
import { K256Key } from '../../src/lib/crypto/sign-message.ts';
import { JsonFields } from '../../src/lib/encoding/json-fields.ts';
import { verifySealingKey } from '../../src/client/sealing-key.ts';
import { sealEnv } from '../../src/client/seal-env.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { keys } from '../support/kms/root-keys.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { refusedWith } from '../support/refused-with.ts';

/** spec/key-release.md section 8. */
const ANSWER = {
  public_key: 'f6d084e5b82eecc233b78e2dacb32773e6288840e180dcdfb290e1433992f875',
  timestamp: 1_700_000_000,
  signature:
    'b206953d0fda71d74e0d08ff10cd653f9a4e60907c321f609e8c4c905911ec051b6879fd4848e1b130930ee0711b9efda93396599dc93c3acdfa376d8b92fb4101',
};

const verify = (answer = {}, request = {}, root = keys.k256) =>
  verifySealingKey(new JsonFields({ ...ANSWER, ...answer }, 'answer', (detail) => new Error(detail)), root.publicKey, {
    appId: Buffer.alloc(20, 0x11),
    legacy: false,
    now: ANSWER.timestamp,
    ...request,
  });

it('accepts a signature for five minutes, and one minute early', () => {
  for (const age of [-60, 300])
    expect(verify({}, { now: ANSWER.timestamp + age }).epochs).toEqual({ rootEpoch: 0, appEpoch: 0 });
  for (const age of [-61, 301]) expect(() => verify({}, { now: ANSWER.timestamp + age })).toThrow('clocks');
});

it('refuses any other key, epoch, application, format or signer', () => {
  for (const change of [
    { public_key: '09'.repeat(32) },
    { root_epoch: 1 },
    { app_epoch: 1 },
    { signature: '00'.repeat(65) },
  ])
    expect(() => verify(change)).toThrow('not signed');
  expect(() => verify({}, { appId: Buffer.alloc(20) })).toThrow('not signed');
  expect(() => verify({ signature_v1: ANSWER.signature }, { legacy: true })).toThrow('not signed');
  expect(() => verify({}, {}, new K256Key(Buffer.alloc(32, 4)))).toThrow('not signed');
});

it('is not fetched over plain HTTP', async () => {
  const server = await startFakeServer();
  onTestFinished(server.close);
  const options = { url: server.url, root: hex(keys.rootCaKey.spki), appId: '11'.repeat(20) };
  await expect(sealEnv({}, options)).rejects.toEqual(refusedWith('CONFIG_INVALID', 'must be https'));
  expect(server.asked).toEqual([]);
});
