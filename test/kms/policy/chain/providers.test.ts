import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { runChainCommand } from '../../../../src/cli/chain/command.ts';
import { messageChain } from '../../../../src/lib/errors/base.ts';
import { plainWords } from '../../../../src/kms/policy/chain/access.ts';
import type { ChainPolicy } from '../../../../src/kms/policy/chain/chain-policy.ts';
import { chainMetrics } from '../../../../src/kms/policy/chain/start.ts';
import { addRoot, APP_ID, COMPOSE, MACHINE, OS_IMAGE, steppedPolicy } from '../../../support/chain/machines.ts';
import { blockApart, distant, keyed, metered, pruned, rateLimited } from '../../../support/chain/providers.ts';
import { type Behaviour, forwardTo, startProxy } from '../../../support/chain/rpc-proxy.ts';
import { startTestChain, type TestChain } from '../../../support/chain/test-chain.ts';

const KEY = 'k3y-0f.the_provider';
let node: TestChain;
let honest: ReturnType<typeof forwardTo>;

beforeAll(async () => {
  node = await startTestChain();
  honest = forwardTo(node.chain.url);
  await addRoot(node, 0);
  await node.chain.send(node.kms, 'addOsImageHashAtEpochs(uint256,uint256,bytes32)', 0n, 0n, OS_IMAGE);
  await node.chain.placeApp(node.kms, APP_ID, COMPOSE);
  await node.chain.rpc('anvil_mine', 8);
});
afterAll(() => node.stop());

const ask = (policy: ChainPolicy) => policy.authorizeApp(MACHINE, 'app_get_key');

async function urlsOf(...behaviours: Behaviour[]): Promise<string[]> {
  const proxies = await Promise.all(behaviours.map(startProxy));
  onTestFinished(() => proxies.forEach((proxy) => proxy.stop()));
  return proxies.map(({ url }) => url);
}

const behind = async (behaviours: Behaviour[], settings = {}) =>
  steppedPolicy({ ...node.settings, rpc_urls: await urlsOf(...behaviours), ...settings });

it('says that a plan is used up, and goes on when it is renewed', async () => {
  const plan = { credits: 5 };
  const later = await behind([metered(honest, plan)]);
  await ask(later());
  await expect(ask(later())).rejects.toThrow("HTTP status 402: the provider's plan is used up");
  plan.credits = 1;
  await ask(later());
});

it.each([
  429,
  { status: 429, headers: { 'retry-after': '1' } },
  ...[-32_005, -32_007, -32_016, 429].map((code) => ({ error: { code, message: 'any words' } })),
])('waits out the rate limit %j, and counts each request', async (refusal) => {
  const proxy = await startProxy(rateLimited(honest, 3, 300, refusal));
  onTestFinished(proxy.stop);
  const policy = steppedPolicy({ ...node.settings, rpc_urls: [proxy.url] })();
  await ask(policy);
  expect(policy.endpoints()[0]?.counts).toEqual({ requests: proxy.requests, failures: 0, dissents: 0 });
});

it('does not wait for another code, whatever its words are', async () => {
  const later = await behind([rateLimited(honest, 3, 60_000, { error: { code: -32_000, message: 'rate limit' } })]);
  await expect(ask(later())).rejects.toThrow('JSON-RPC error -32000');
});

it.each([429, { error: { code: -32_005 } }])(
  '`dstack chain check` gets through the rate limit %j',
  { timeout: 60_000 },
  async (refusal) => {
    const rpcUrl = await urlsOf(rateLimited(honest, 6, 300, refusal));
    const entries = { appId: APP_ID, composeHash: [COMPOSE], osImage: [OS_IMAGE] };
    const options = { rpcUrl, contract: node.kms, chainId: 31_337, blockTag: 'latest', ...entries };
    expect(await runChainCommand('check', options, {})).toMatchObject({ status: 0 });
  },
);

it('decides through a distant provider', async () => {
  await expect(ask((await behind([distant(honest, 300)]))())).resolves.toHaveProperty('epochs');
});

it('says that a provider has lost the state of the confirmed block', async () => {
  await ask((await behind([pruned(honest, 4)], { confirmations: 3 }))());
  await expect(ask((await behind([pruned(honest, 4)], { confirmations: 4 }))())).rejects.toThrow(
    'no longer has the state of this block; use an archive endpoint (historical state … is not available)',
  );
});

it.each([1, 3])('allows every time behind %i providers whose nodes are a block apart', async (count) => {
  let draws = 0;
  const isLate = () => createHash('sha256').update(String(draws++)).digest().readUInt8() < 128;
  const later = await behind(Array.from({ length: count }, () => blockApart(honest, isLate)));
  for (let round = 0; round < 20; round++) {
    await node.chain.rpc('anvil_mine', 1);
    await expect(ask(later())).resolves.toHaveProperty('epochs');
  }
});

async function withKey(place: 'path' | 'query' | 'header', source: object, environment: NodeJS.ProcessEnv = {}) {
  const proxy = await startProxy(keyed(honest, place, KEY));
  onTestFinished(proxy.stop);
  const { origin } = new URL(proxy.url);
  const entry = {
    path: { url: `${origin}/v3/{key}` },
    query: { url: `${origin}/?network=dev&apikey={key}` },
    header: { url: origin, headers: { Authorization: 'Bearer {key}' } },
  }[place];
  const later = steppedPolicy({ ...node.settings, rpc_urls: [{ ...entry, ...source }] }, undefined, environment);
  return { later, proxy };
}

it.each(['path', 'query', 'header'] as const)('puts a key into the %s, and shows it nowhere', async (place) => {
  const policy = (await withKey(place, { key_env: 'KEY' }, { KEY })).later();
  const shown = [await ask(policy), await policy.review(), Object.values(await policy.info()).join()];
  expect(JSON.stringify([shown, chainMetrics(policy)])).not.toContain(KEY);
  const wrong = (await withKey(place, { key_env: 'KEY' }, { KEY: 'wrongsecret' })).later();
  expect(await ask(wrong).catch(messageChain)).toMatch(/JSON-RPC error -32002 \(unknown … key …\)$/);
});

it('reads a key from a file, and a new one within a minute', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'key-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'key');
  const { later } = await withKey('header', { key_file: file });
  await expect(ask(later())).rejects.toThrow('cannot read its key');
  writeFileSync(file, 'earlier\n');
  await expect(ask(later())).rejects.toThrow('-32002');
  writeFileSync(file, `${KEY}\n`);
  await ask(later(61));
});

it.each([
  ['path', ''],
  ['path', '..'],
  ['path', 'secret/../../other-chain'],
  ['path', 'secret%2f'],
  ['path', 'secret", "https://host.example'],
  ['query', 'secret&network=other'],
  ['query', 'secret#'],
  ['header', 'secret\r\nHost: host.example'],
] as const)('sends nothing when the key for the %s is %j', async (place, key) => {
  const { later, proxy } = await withKey(place, { key_env: 'KEY' }, { KEY: key });
  expect(await ask(later()).catch(messageChain)).toMatch(/^(?!.*secret).*the variable KEY (is empty|holds no key)/s);
  expect(proxy.requests).toBe(0);
});

it("shows only ordinary words of a provider's message", () => {
  const access = { url: 'https://a.example/v3/sesame', headers: { 'x-key': 'Open123' } };
  expect(plainWords('Key sesame, sesa… or c2VzYW1l \u001b[31m Open is wrong.', access)).toBe('Key … or … is wrong.');
});
