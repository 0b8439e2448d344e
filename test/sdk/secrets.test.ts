import { createPrivateKey, randomUUID } from 'node:crypto';
import { inspect } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { DerivedKey, DstackClient, DstackClientV1, legacyText, TlsKey, Token } from '../../sdk/typescript/src/index.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { startAgent } from '../support/running-agent.ts';
import { expectConcealed } from '../support/secret-conversions.ts';

it('turns no secret into text, and logs none', async () => {
  const socket = (await startAgent()).directory.dstackSock;
  const [client, v1] = [new DstackClient(socket), new DstackClientV1(socket)];
  const issuer = await startFakeServer();
  onTestFinished(issuer.close);
  issuer.respond = (_, response) =>
    void response.end(JSON.stringify({ token: `a.b.${randomUUID()}`, spiffe_id: 'a', expires_at: 1 }));
  await expectConcealed(
    (name) => client.getKey(name),
    (key) => key,
  );
  await expectConcealed(
    (name) => v1.getKey(name, 'ed25519'),
    (key) => key,
  );
  await expectConcealed(
    () => client.getTlsKey(),
    ({ key }) => key,
  );
  await expectConcealed(
    () => v1.issueCert(),
    ({ key }) => key,
  );
  await expectConcealed(
    (name) => new DstackClient(issuer.url).getToken(name),
    ({ token }) => token,
  );
  expect(inspect((await client.getKey('one')).key)).toContain('not shown');
});

it('gives the bytes of a key to every copy', () => {
  const plain = Uint8Array.from({ length: 32 }, (_, at) => 200 + at);
  const key = new DerivedKey(plain, []);
  for (const copy of [key.key, key.slice(), key.subarray(), Buffer.from(key), structuredClone(key), [...key]])
    expect(Uint8Array.from(copy)).toStrictEqual(plain);
  expect(JSON.stringify(Object.assign(key, { toJSON: () => 'mine' }))).toBe('"mine"');
});

it('cuts no TLS key down to the bytes that all of them share', async () => {
  const client = new DstackClient((await startAgent()).directory.dstackSock);
  const [one, other] = [await client.getTlsKey(), await client.getTlsKey()];
  const der = createPrivateKey(one.key).export({ format: 'der', type: 'pkcs8' });
  for (const length of [16, 32, 47]) {
    expect(one.asUint8Array(length)).toHaveLength(length);
    expect(one.asUint8Array(length).slice(0, 8)).not.toEqual(other.asUint8Array(length).slice(0, 8));
  }
  for (const length of [48, 64, undefined])
    expect(Buffer.from(one.asUint8Array(length))).toEqual(der.subarray(0, length));
});

// The SDK of dstack-node 0.7.0 printed these texts for the same secrets.
it('gives the texts of SDK 0.1.2 on request', () => {
  const key = new DerivedKey(
    Uint8Array.from({ length: 32 }, (_, at) => 200 + at),
    [Uint8Array.of(1)],
    { root_epoch: 1, app_epoch: 2 },
  );
  const secrets = [key, key.slice(0, 4), { key: key.key }, new TlsKey('pem', []), new Token('a.b.c', '', 0)];
  expect(secrets.map(legacyText)).toEqual([
    '200,201,202,203,204,205,206,207,208,209,210,211,212,213,214,215,216,217,218,219,220,221,222,223,224,225,226,227,228,229,230,231',
    '200,201,202,203',
    'mc0yR1EDT53p15970SHANb4FWoqLSKBO',
    '1TN6AtCeU5DgaF5Fl4tSwLpKBlsOzmFQ',
    'LVuLBf9xTpLpi2BYnflooa7vcbs86aTB',
  ]);
  expect(JSON.stringify({ ...key })).toBe(
    '{"0":200,"1":201,"2":202,"3":203,"4":204,"5":205,"6":206,"7":207,"8":208,"9":209,"10":210,"11":211,"12":212,"13":213,"14":214,"15":215,"16":216,"17":217,"18":218,"19":219,"20":220,"21":221,"22":222,"23":223,"24":224,"25":225,"26":226,"27":227,"28":228,"29":229,"30":230,"31":231,"signature_chain":[{"0":1}],"root_epoch":1,"app_epoch":2}',
  );
  expect(inspect(key)).toBe('AmxIgH20kSUqDg51tlsljSEjoJGL6ixX DerivedKey (not shown)');
  for (const wrong of [undefined, 'text', Promise.resolve(key)])
    expect(() => legacyText(wrong as never)).toThrow('takes a key');
});
