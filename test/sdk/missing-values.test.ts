// Every argument that selects a secret, in every way in which it can be absent (docs/reference/sdk-secrets.md).
import { expect, it, vi } from 'vitest';
import { DstackClient, DstackClientV1 } from '../../sdk/typescript/src/index.ts';
import { askKey } from '../../src/cli/agent-client/ask-key.ts';
import { startAgent } from '../support/running-agent.ts';

const [UNDEFINED, NULL] = [undefined as never, null as never];
type Call = (client: DstackClient, v1: DstackClientV1) => Promise<unknown>;

const REFUSED: readonly (readonly [string, Call])[] = [
  ['no path', (client) => Reflect.apply(client.getKey, client, [])],
  ['no path', (client) => client.getKey(UNDEFINED)],
  ['no path', (client) => client.getKey(NULL)],
  ['no path', (client) => client.getKey({ path: undefined } as never)],
  ['no path', (client) => client.getKey(UNDEFINED, 'wallet', 'ed25519', { rootEpoch: 0 })],
  ['no domain', (_, v1) => v1.getKey(UNDEFINED, 'ed25519')],
  ['no domain', (_, v1) => v1.getKey(NULL, 'ed25519')],
  ['"undefined"', (client) => client.getKey(`alice/${UNDEFINED}`)],
  ['"undefined"', (client) => client.getKey(String(UNDEFINED))],
  ['"undefined"', (client) => client.getKey(`alice:${UNDEFINED}:key`)],
  ['"null"', (client) => client.getKey(`alice/${NULL}/wallet`)],
  ['"undefined"', (client) => client.getKey(encodeURIComponent(`alice/${UNDEFINED}`))],
  ['"[object Object]"', (client) => client.getKey(`alice/${encodeURIComponent({} as never)}`)],
  ['"Invalid Date"', (client) => client.getKey(`alice/${String(new Date(UNDEFINED))}`)],
  ['"null"', (_, v1) => v1.getKey(`${NULL}:alice`, 'ed25519')],
  ['"NaN"', (client) => client.getKey(`alice/${Number(UNDEFINED)}`)],
  ['"[object Object]"', (client) => client.getKey(`alice${{ id: 1 }}`)],
  ['"[object Promise]"', (client) => client.getKey(`alice/${Promise.resolve(1)}`)],
  ['its epochs', (client) => client.getKey('db', '', undefined, undefined)],
  ['its epochs', (client) => client.getKey('db', '', undefined, '' as never)],
  ['its epochs', (_, v1) => v1.getKey('db', 'ed25519', undefined)],
  ['its epochs', (_, v1) => v1.getKey('db', 'ed25519', false as never)],
  ['takes epochs', (client) => client.getKey('db', '', undefined, NULL)],
  ['rootEpoch', (client) => client.getKey('db', '', undefined, { root_epoch: undefined } as never)],
  ['appEpoch', (client) => client.getKey('db', '', undefined, { appEpoch: UNDEFINED })],
  ['rootEpoch', (_, v1) => v1.getKey('db', 'ed25519', { rootEpoch: UNDEFINED })],
  ['rootEpoch', (_, v1) => v1.getKey('db', 'ed25519', { rootEpoch: NULL })],
  ['rootEpoch', (_, v1) => v1.getKey('db', 'ed25519', { root_epoch: null })],
  ['appEpoch', (_, v1) => v1.getKey('db', 'ed25519', { root_epoch: 0, app_epoch: UNDEFINED })],
  ['appEpoch', (_, v1) => v1.getKey('db', 'ed25519', Object.create({ app_epoch: undefined }))],
];

it('refuses a missing value before it asks the agent, and shows no other part of the name', async () => {
  vi.stubEnv('DSTACK_MISSING_VALUE', 'warn');
  for (const [named, call] of REFUSED) {
    const error = await call(new DstackClient('/nowhere'), new DstackClientV1('/nowhere')).catch(String);
    expect(error, String(call)).toMatch(/^TypeError: (?!.*alice)/);
    expect(error, String(call)).toContain(named);
  }
});

it('gives the key where nothing that selects it is missing', async () => {
  const socket = (await startAgent()).directory.dstackSock;
  const [client, v1] = [new DstackClient(socket), new DstackClientV1(socket)];
  const names = ['', '/', 'nullable', 'annull/a', 'null@example.com', 'a@null.example', 'nullé', 'null2', 'None'];
  const keys = await Promise.all([
    ...names.map((name) => client.getKey(name)),
    client.getKey('db', undefined, undefined),
    client.getKey('db', '', NULL, {}),
    client.getKey('db', '', undefined, { appEpoch: 0 }),
    v1.getKey('', 'ed25519'),
    v1.getKey('db', 'ed25519', { rootEpoch: 0, root_epoch: UNDEFINED }),
    v1.getKey('db', 'ed25519').then((key) => v1.getKey('db', 'ed25519', key)),
  ]);
  expect(keys.map(({ length }) => length)).toEqual(keys.map(() => 32));
  for (const missing of [UNDEFINED, NULL, '' as never]) {
    await expect(v1.getKey('db', missing)).rejects.toThrow(/algorithm|invalid type/i);
    await expect(client.sign(missing, 'a')).rejects.toThrow(/algorithm|invalid type/i);
  }
});

it('leaves the key of a refused name to `dstack key get`, so that its data can be rescued', async () => {
  const endpoint = (await startAgent()).directory.dstackSock;
  expect((await askKey('user/undefined', { endpoint })).key).toHaveLength(32);
});
