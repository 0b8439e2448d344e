// Every argument that selects a secret, in every way in which it can be absent (docs/reference/sdk-secrets.md).
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, vi } from 'vitest';
import { DstackClient, DstackClientV1 } from '../../sdk/typescript/src/index.js';
import { startAgent } from '../support/running-agent.js';
import { expectMissingValue, expectQuiet } from '../support/sdk/missing-values.js';

const [UNDEFINED, NULL] = [undefined as never, null as never];
type Call = (client: DstackClient, v1: DstackClientV1) => Promise<unknown>;

async function clients(): Promise<[DstackClient, DstackClientV1]> {
  const socket = (await startAgent()).directory.dstackSock;
  return [new DstackClient(socket), new DstackClientV1(socket)];
}

const EMPTY: Call = (client) => client.getKey('');
const CURRENT: Call = (client) => client.getKey('db');
const CURRENT_V1: Call = (_, v1) => v1.getKey('db', 'ed25519');

/** What the warning names, the call, and a quiet call that gives the same key. */
const WARNED: readonly (readonly [string, Call, Call])[] = [
  ['no path', (client) => client.getKey(), EMPTY],
  ['no path', (client) => client.getKey(undefined), EMPTY],
  ['no path', (client) => client.getKey(undefined, 'wallet', 'ed25519', { rootEpoch: 0 }), EMPTY],
  ['no domain', (_, v1) => v1.getKey(UNDEFINED, 'ed25519'), (_, v1) => v1.getKey('', 'ed25519')],
  ['its epochs', (client) => client.getKey('db', '', undefined, undefined), CURRENT],
  ['its epochs', (client) => client.getKey('db', '', undefined, '' as never), CURRENT],
  ['its epochs', (_, v1) => v1.getKey('db', 'ed25519', undefined), CURRENT_V1],
  ['its epochs', (_, v1) => v1.getKey('db', 'ed25519', false as never), CURRENT_V1],
  ['rootEpoch', (client) => client.getKey('db', '', undefined, { RootEpoch: undefined } as never), CURRENT],
  ['rootEpoch', (_, v1) => v1.getKey('db', 'ed25519', { rootEpoch: UNDEFINED }), CURRENT_V1],
  ['rootEpoch', (_, v1) => v1.getKey('db', 'ed25519', { rootEpoch: NULL }), CURRENT_V1],
  ['appEpoch', (_, v1) => v1.getKey('db', 'ed25519', { root_epoch: 0, app_epoch: UNDEFINED }), CURRENT_V1],
  ['appEpoch', (_, v1) => v1.getKey('db', 'ed25519', Object.create({ app_epoch: undefined })), CURRENT_V1],
];

it('keeps the key of a missing value and warns, or fails if the application wants that', async () => {
  const both = await clients();
  for (const [named, call, meant] of WARNED) {
    const key = Uint8Array.from((await expectMissingValue(named, () => call(...both))) as Uint8Array);
    expect(key).toEqual(Uint8Array.from((await expectQuiet(() => meant(...both))) as Uint8Array));
  }
});

it('notices what a template makes of a missing value, and shows no other part of the name', async () => {
  const [client, v1] = await clients();
  const keys = [
    await expectMissingValue('"undefined"', () => client.getKey(`alice/${UNDEFINED}`)),
    await expectMissingValue('"undefined"', () => client.getKey(String(UNDEFINED))),
    await expectMissingValue('"null"', () => client.getKey(`alice-${NULL}-wallet`)),
    await expectMissingValue('"null"', () => v1.getKey(`${NULL}:alice`, 'ed25519')),
    await expectQuiet(() => client.getKey('')),
  ];
  expect(new Set(keys.map((key) => key.join())).size).toBe(keys.length);
  vi.stubEnv('DSTACK_MISSING_VALUE', '1');
  await expect(client.getKey('alice/null')).rejects.toThrow(/^(?!.*alice).*"null"/);
});

it('is quiet where nothing is missing, or the value does not change the secret', async () => {
  const [client, v1] = await clients();
  await expectQuiet(() =>
    Promise.all([
      ...['nullable', 'annull/a', 'null@example.com', 'None'].map((name) => client.getKey(name)),
      client.getKey('db', undefined, undefined),
      client.getKey('db', '', NULL, {}),
      client.getKey('db', '', undefined, { appEpoch: 0 }),
      v1.getKey('db', 'ed25519', { rootEpoch: 0, root_epoch: UNDEFINED }),
      v1.getKey('db', 'ed25519').then((key) => v1.getKey('db', 'ed25519', key)),
      client.getTlsKey(undefined),
      client.getTlsKey({ subject: UNDEFINED }),
    ]),
  );
});

it('refuses every other missing value', async () => {
  const [client, v1] = await clients();
  const calls = [
    () => client.getKey(NULL),
    () => client.getKey('db', '', undefined, NULL),
    () => client.getKey('db', '', undefined, { appEpoch: UNDEFINED }),
    () => client.getKey({ path: undefined } as never),
    () => v1.getKey(NULL, 'ed25519'),
    () => v1.getKey('db', 'ed25519', NULL),
    () => v1.getKey('db', 'ed25519', { root_epoch: null }),
    ...[UNDEFINED, NULL, '' as never].flatMap((missing) => [
      () => v1.getKey('db', missing),
      () => client.sign(missing, 'a'),
    ]),
  ];
  for (const call of calls)
    await expect(call(), String(call)).rejects.toThrow(/must|invalid type|unknown|takes epochs|algorithm/i);
});

it('names each line of a real program once, whatever it has warned of before', async () => {
  const program = `import { DstackClient } from './dist/sdk/typescript/src/index.js';
    const client = new DstackClient(process.argv[1]);
    for (const _ of [1, 2]) await client.getKey();
    for (let at = 0; at < 70; at++) new DstackClient(undefined, { [at]: 1 });
    Error.stackTraceLimit = 0;
    await client.getKey();`;
  const words = ['--input-type=module', '-e', program, (await startAgent()).directory.dstackSock];
  const { stderr } = await promisify(execFile)(process.execPath, words, { cwd: join(import.meta.dirname, '../..') });
  const lines = stderr.matchAll(/\[DSTACK_MISSING_VALUE\] Warning: getKey got no path.*\[eval1\]:(\d+):\d+\)$/gm);
  expect(Array.from(lines, ([, line]) => line)).toEqual(['3', '6']);
});
