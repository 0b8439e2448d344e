import { createHash, X509Certificate } from 'node:crypto';
import { expect, it, onTestFinished, vi } from 'vitest';
import { DstackClient, DstackClientV1 } from '../../sdk/typescript/src/index.js';
import { startFakeServer } from '../support/http-fake.js';
import { agentDirectory, startAgent } from '../support/running-agent.js';

function warnings(): () => string[] {
  const spy = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.map(([message]) => String(message));
}

it('honours the names on the wire, takes its own results back, and warns once of a harmless option', async () => {
  const socket = (await startAgent()).directory.dstackSock;
  const [client, v1] = [new DstackClient(socket), new DstackClientV1(socket)];
  const said = warnings();
  const not_after = Math.floor(Date.now() / 1000) + 3600;
  const options = { alt_names: ['a.example'], usage_ra_tls: true, not_after, colour: 'secret' } as never;
  for (const { certificate_chain } of [
    await client.getTlsKey(options),
    await client.getTlsKey(options),
    await v1.issueCert(options),
  ]) {
    const leaf = new X509Certificate(certificate_chain[0] ?? '');
    expect([leaf.subjectAltName, Date.parse(leaf.validTo) / 1000]).toEqual(['DNS:a.example', not_after]);
    expect(leaf.raw.length).toBeGreaterThan(3000);
  }
  for (const getKey of [
    (epochs = {}) => client.getKey('db', '', undefined, epochs),
    (epochs = {}) => v1.getKey('db', 'ed25519', epochs),
  ]) {
    const key = await getKey();
    for (const back of [key, { ...key }, JSON.parse(JSON.stringify(key))]) expect(await getKey(back)).toEqual(key);
    expect(['rootEpoch', 'appEpoch'].map((name) => Reflect.get(key, name))).toEqual([0, 0]);
    for (const later of [{ ...key, app_epoch: 1 }, Object.create({ app_epoch: 1 })])
      await expect(getKey(later)).rejects.toThrow('app_epoch 1 is not available');
  }
  expect(said()).toEqual(
    ['getTlsKey', 'issueCert'].map((call) => expect.stringContaining(`${call} ignores the option "colour"`)),
  );
  expect(said().join()).not.toContain('secret');
});

it.each<[string, (client: DstackClient, v1: DstackClientV1) => unknown]>([
  ['"epoch"', (_, v1) => v1.getKey('db', 'ed25519', { epoch: 0 } as never)],
  ['"appEpohc"', (_, v1) => v1.getKey('db', 'ed25519', { rootEpoch: 0, appEpohc: 0 } as never)],
  ['{ rootEpoch, appEpoch }', (_, v1) => v1.getKey('db', 'ed25519', 0 as never)],
  ['rootEpoch must be', (client) => client.getKey('db', '', undefined, { rootEpoch: Number.NaN })],
  ['is unknown', (client) => client.getKey('db', '', undefined, { rootEpoch: null } as never)],
  ['so name it', (_, v1) => v1.getKey('db', 'ed25519', { key: new Uint8Array(32) } as never)],
  ['takes epochs as', (_, v1) => v1.getKey('db', 'ed25519', null as never)],
  ['await it', (client) => client.getKey('db', '', undefined, Promise.resolve({}) as never)],
  ['too many arguments', (_, v1) => Reflect.apply(v1.getKey, v1, ['db', 'ed25519', undefined, { rootEpoch: 0 }])],
  ['purpose must be', (client) => client.getKey('db', { rootEpoch: 0 } as never)],
  ['"altName"', (client) => client.getTlsKey({ altName: 'a' } as never)],
  ['"notAftr"', (client) => client.getTlsKey({ notAftr: 1 } as never)],
  ['notAfter must be', (client) => client.getTlsKey({ notAfter: Number.NaN })],
  ['takes its options as', (client) => client.getTlsKey('a.example' as never)],
  ['"gpuChallenge"', (_, v1) => v1.attest('', { gpuChallenge: 'ab' } as never)],
  ['reportData must be', (client) => client.getQuote(5 as never)],
  ['reportData must be', (client) => client.attest(Uint32Array.of(256) as never)],
  ['data must be', (client) => client.sign('ed25519', new DataView(new ArrayBuffer(1)) as never)],
  ['endpoint must be', () => new DstackClient({ endpoint: 'a' } as never)],
])('refuses what would give a wrong result: %s', async (named, call) => {
  const socket = agentDirectory().dstackSock;
  await expect((async () => call(new DstackClient(socket), new DstackClientV1(socket)))()).rejects.toThrow(named);
});

it('takes no wrong key and no empty evidence from an agent that ignores newer fields', async () => {
  const older = await startFakeServer();
  onTestFinished(older.close);
  older.respond = (_, response, body) =>
    void response.end(
      JSON.stringify({ key: '11'.repeat(32), signature_chain: [], attestation: JSON.parse(body).report_data }),
    );
  const client = new DstackClient(older.url);
  const key = await client.getKey('db');
  await expect(client.getKey('db', '', undefined, { rootEpoch: 0 })).rejects.toThrow('ignored the epochs');
  for (const back of [key, { root_epoch: key.root_epoch }])
    await expect(client.getKey('db', '', undefined, back)).rejects.toThrow('is unknown');
  expect(await client.answerChallenge('61')).toEqual({
    attestation: createHash('sha512').update('app-data:a').digest('hex'),
  });
});
