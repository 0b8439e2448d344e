import { execFileSync } from 'node:child_process';
import { createPrivateKey, randomUUID } from 'node:crypto';
import { inspect } from 'node:util';
import { expect, it, onTestFinished, vi } from 'vitest';
import { DerivedKey, DstackClient, DstackClientV1, Token } from '../../sdk/typescript/src/index.js';
import { startFakeServer } from '../support/http-fake.js';
import { startAgent } from '../support/running-agent.js';
import { expectNoConstant } from '../support/secret-conversions.js';

it('turns no secret into a constant, and logs none', async () => {
  const socket = (await startAgent()).directory.dstackSock;
  const [client, v1] = [new DstackClient(socket), new DstackClientV1(socket)];
  const issuer = await startFakeServer();
  onTestFinished(issuer.close);
  issuer.respond = (_, response) =>
    void response.end(JSON.stringify({ token: `a.b.${randomUUID()}`, spiffe_id: 'a', expires_at: 1 }));
  await expectNoConstant(
    (name) => client.getKey(name),
    (key) => key,
  );
  await expectNoConstant(
    (name) => v1.getKey(name, 'ed25519'),
    (key) => key,
  );
  await expectNoConstant(
    () => client.getTlsKey(),
    ({ key }) => key,
  );
  await expectNoConstant(
    () => v1.issueCert(),
    ({ key }) => key,
  );
  await expectNoConstant(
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
  const inHex = (_: string, value: unknown) =>
    value instanceof Uint8Array ? Buffer.from(value).toString('hex') : value;
  expect(JSON.stringify({ key }, inHex)).toBe(JSON.stringify({ key: plain }, inHex));
  expect(JSON.stringify(Object.assign(key, { toJSON: () => 'mine' }))).toBe('"mine"');
});

it('cuts no TLS key down to the bytes that all of them share', async () => {
  vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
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

it('gives the same texts in every process and release, and warns once', () => {
  expect(inspect(new Token('a.b.c', '', 0))).toBe('Bxag7O97IbUzSaV4D2zAdznI9xmtJCiQ Token (not shown)');
  const program = `import { Token } from '@dstack/sdk';
    process.on('warning', ({ code }) => console.log(code));
    for (const _ of [1, 2]) console.log(String(new Token('a.b.c', '', 0)));`;
  const said = execFileSync(process.execPath, ['--no-warnings', '--input-type=module', '-e', program]);
  expect(String(said)).toBe(
    'LVuLBf9xTpLpi2BYnflooa7vcbs86aTB\nLVuLBf9xTpLpi2BYnflooa7vcbs86aTB\nDSTACK_CONVERTED_SECRET\n',
  );
});
