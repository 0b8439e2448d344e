import { createHash, X509Certificate } from 'node:crypto';
import { expect, it, onTestFinished, vi } from 'vitest';
import { DerivedKey, DstackClient, DstackClientV1 } from '../../sdk/typescript/src/index.ts';
import { NO_SOURCES } from '../../src/attestation/sources.ts';
import { runProgramCommand } from '../../src/cli/run/definition.ts';
import { DstackKms } from '../../src/client/index.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { agentDirectory, startAgent } from '../support/running-agent.ts';
import { wrongTypes } from '../support/wrong-types.ts';

function warnings(): () => string[] {
  const spy = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.map(([message]) => String(message));
}

it('honours the names on the wire, takes its own results back, and takes an empty field for absent', async () => {
  const socket = (await startAgent()).directory.dstackSock;
  const [client, v1] = [new DstackClient(socket), new DstackClientV1(socket)];
  const said = warnings();
  const not_after = Math.floor(Date.now() / 1000) + 3600;
  const options = {
    alt_names: ['a.example'],
    usage_ra_tls: true,
    not_after,
    colour: null,
    a: '',
    b: [],
    c: {},
  } as never;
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
    (epochs = {}) => client.getKey('', '', undefined, epochs),
    (epochs = {}) => v1.getKey('db', 'ed25519', epochs),
  ]) {
    const key = await getKey();
    for (const back of [key, { ...key }, JSON.parse(JSON.stringify({ ...key }))])
      expect(await getKey(back)).toEqual(key);
    expect(['rootEpoch', 'appEpoch'].map((name) => Reflect.get(key, name))).toEqual([0, 0]);
    for (const later of [{ ...key, app_epoch: 1 }, Object.create({ app_epoch: 1 })])
      await expect(getKey(later)).rejects.toThrow('app_epoch 1 is not available');
  }
  expect(said()).toEqual([]);
});

it.each<[string, (client: DstackClient, v1: DstackClientV1) => unknown]>([
  ['"epoch"', (_, v1) => v1.getKey('db', 'ed25519', { epoch: 0 } as never)],
  ['"user"', (client) => client.getKey('db', '', undefined, { user: 'bob' } as never)],
  ['"user"', (_, v1) => v1.getKey('db', 'ed25519', { rootEpoch: 0, appEpoch: 0, user: 0 } as never)],
  ['"usageServer"', (client) => client.getTlsKey({ usageServer: false } as never)],
  ['appEpoch must be', (client) => client.getKey('db', '', undefined, { app_epoch: Number.NaN })],
  ['"appEpohc"', (_, v1) => v1.getKey('db', 'ed25519', { rootEpoch: 0, appEpohc: 0 } as never)],
  ['{ rootEpoch, appEpoch }', (_, v1) => v1.getKey('db', 'ed25519', 0 as never)],
  ['rootEpoch must be', (client) => client.getKey('db', '', undefined, { rootEpoch: Number.NaN })],
  ['is unknown', (client) => client.getKey('db', '', undefined, { rootEpoch: null } as never)],
  ['is unknown', (client) => client.getKey('db', '', undefined, { root_epoch: undefined } as never)],
  ['"epochs"', (_, v1) => v1.getKey('db', 'ed25519', { epochs: { root: 0 } } as never)],
  ['"options"', (_, v1) => v1.getKey('db', 'ed25519', { options: { rootEpoch: 0 } } as never)],
  ['"a"', (client) => client.getKey('db', '', undefined, { rootEpoch: 0, a: [{ b: { app_epoch: 0 } }] } as never)],
  ['"options"', (client) => client.getTlsKey({ options: { rootEpoch: 0 } } as never)],
  ['contradict', (client) => client.getKey('db', '', undefined, { rootEpoch: 0, root_epoch: 1 })],
  ['"App-Epoch"', (_, v1) => v1.getKey('db', 'ed25519', { rootEpoch: 0, app_epoch: 0, 'App-Epoch': 1 } as never)],
  ['contradict', (_, v1) => v1.getKey('db', 'ed25519', { rootEpoch: null, root_epoch: 1 } as never)],
  ['"rootEpoch"', () => new DstackClient('/nowhere', { rootEpoch: 0 } as never)],
  ['"keys"', () => new DstackClientV1('/nowhere', { keys: { app_epoch: 0 } } as never)],
  ['too many arguments', () => Reflect.construct(DstackClientV1, ['/nowhere', {}, { appEpoch: 0 }])],
  ['too many arguments', (client) => Reflect.apply(client.sign, client, ['ed25519', 'a', { rootEpoch: 0 }])],
  ['too many arguments', (client) => Reflect.apply(client.sign, client, ['ed25519', 'a', new DerivedKey([1], [])])],
  ['too many arguments', (client) => Reflect.apply(client.getQuote, client, ['a', { challenge: 'ab' }])],
  ['too many arguments', (client) => Reflect.apply(client.attest, client, ['a', { gpuChallenge: 'ab' }])],
  ['too many arguments', (client) => Reflect.apply(client.getToken, client, ['vault', { ttl: 60 }])],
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
  ['as in new DstackClient(endpoint', () => new DstackClient({ endpoint: 'a' } as never)],
])('refuses what would give a wrong result: %s', async (named, call) => {
  const socket = agentDirectory().dstackSock;
  const said = warnings();
  await expect((async () => call(new DstackClient(socket), new DstackClientV1(socket)))()).rejects.toThrow(named);
  expect(said()).toEqual([]);
});

it('refuses an option of another type', async () => {
  const socket = (await startAgent()).directory.dstackSock;
  const [client, v1] = [new DstackClient(socket), new DstackClientV1(socket)];
  const later = Math.floor(Date.now() / 1000) + 3600;
  const certificate = {
    subject: 'a',
    altNames: ['a.example'],
    usageRaTls: false,
    usageServerAuth: false,
    usageClientAuth: false,
    withAppInfo: false,
    notBefore: later - 7200,
    notAfter: later,
  };
  const epochs = { rootEpoch: 0, appEpoch: 0 };
  const calls: [object, (options: object) => unknown][] = [
    [certificate, (options) => client.getTlsKey(options)],
    [certificate, (options) => v1.issueCert(options)],
    [epochs, (options) => client.getKey('db', '', undefined, options)],
    [epochs, (options) => v1.getKey('db', 'ed25519', options)],
    [{ includeBoottimeGpuEvidence: false }, (options) => v1.attest('a', options)],
    [{ timeoutMs: 5000 }, (options) => new DstackClient(socket, options)],
  ];
  for (const [options, call] of calls) {
    await call(options);
    for (const [name, right] of Object.entries(options))
      for (const [form, wrong] of wrongTypes(right)) {
        // JSON sends a boxed value as the value itself, and leaves a function out.
        if (['null', 'boxed', 'a function'].includes(form)) continue;
        await expect(async () => call({ [name]: wrong }), `${name}: ${form}`).rejects.toThrow(
          /must be|invalid|timeoutMs/,
        );
      }
  }
});

it('takes no wrong key and no empty evidence from an agent that ignores newer fields', async () => {
  const older = await startFakeServer();
  onTestFinished(older.close);
  older.respond = (_, response, body) =>
    void response.end(
      JSON.stringify({
        key: '11'.repeat(32),
        signature_chain: ['22'.repeat(65), ''],
        attestation: JSON.parse(body).report_data,
      }),
    );
  const client = new DstackClient(older.url);
  const key = await client.getKey('db');
  await expect(client.getKey('db', '', undefined, { rootEpoch: 0 })).rejects.toThrow('ignored the epochs');
  for (const back of [key, { root_epoch: key.root_epoch }])
    await expect(client.getKey('db', '', undefined, back)).rejects.toThrow('is unknown');
  expect(await client.answerChallenge('61')).toEqual({
    attestation: createHash('sha512').update('dstack-challenge:a').digest('hex'),
  });
});

it.each(['--root-epoch', '--app-epoch'])('dstack run refuses two values of %s', (option) => {
  const command = runProgramCommand()
    .exitOverride()
    .configureOutput({ writeErr: () => undefined });
  const words = [option, '0', '--key', 'OLD=db', option, '1', '--key', 'NEW=db'];
  expect(() => command.parseOptions(words)).toThrow('It is 0 already');
});

const BYTES = new Uint8Array(32);
/** All arguments of each method. */
const CALLS: Readonly<Record<string, readonly unknown[]>> = {
  'DstackClient.getKey': ['db', '', undefined, {}],
  'DstackClient.getTlsKey': [{}],
  'DstackClient.getToken': ['vault'],
  'DstackClient.answerChallenge': ['ab'],
  'DstackClient.attestationEndpoint': [{}],
  'DstackClient.getQuote': ['a'],
  'DstackClient.attest': ['a'],
  'DstackClient.info': [],
  'DstackClient.gpuInfo': [],
  'DstackClient.emitEvent': ['a', 'b'],
  'DstackClient.sign': ['ed25519', 'a'],
  'DstackClient.verify': ['ed25519', 'a', BYTES, BYTES],
  'DstackClient.version': [],
  'DstackClient.isReachable': [],
  'DstackClientV1.getKey': ['db', 'ed25519', {}],
  'DstackClientV1.issueCert': [{}],
  'DstackClientV1.answerChallenge': ['ab'],
  'DstackClientV1.attestationEndpoint': [{}],
  'DstackClientV1.attest': ['a', {}],
  'DstackClientV1.attestGpu': [BYTES],
  'DstackClientV1.info': [],
  'DstackClientV1.version': [],
  'DstackKms.getKey': ['db', {}],
  'DstackKms.getKeyWithEpochs': ['db', {}],
  'DstackKms.getTlsKey': [{}],
  'DstackKms.getAppKeys': [{}],
};

it.each(Object.entries({ DstackClient, DstackClientV1, DstackKms }))(
  'refuses every unknown option of %s',
  async (_, Client) => {
    const server = await startFakeServer();
    onTestFinished(server.close);
    const attest = (): Promise<never> => Promise.reject(new Error('no evidence'));
    const kms = { urls: [server.url.replace('http', 'https')], root: '00', attest, sources: NO_SOURCES };
    const client: object = Reflect.construct(Client, [Client === DstackKms ? kms : server.url]);
    for (const method of Object.getOwnPropertyNames(Client.prototype).filter((name) => name !== 'constructor')) {
      const name = `${Client.name}.${method}`;
      const all = CALLS[name] ?? expect.fail(`${name} is not in the table`);
      if (all.length === 0) continue;
      const hasOptions = JSON.stringify(all.at(-1)) === '{}';
      for (const before of hasOptions ? [all, all.slice(0, -1)] : [all]) {
        const option = `${name.replace('Epochs', '')}.${before.length}`;
        const failure = await (async () => Reflect.get(client, method).call(client, ...before, { [option]: 1 }))().then(
          () => '',
          String,
        );
        expect(failure, option).toMatch(new RegExp(`"${option}"|got too many arguments`));
      }
    }
  },
);
