// A policy service that reads a chain may quote its provider's API key. The KMS must pass it on to nobody.
import { inspect } from 'node:util';
import { afterAll, expect, it } from 'vitest';
import { tryPolicy } from '../../../../src/cli/kms/check/policy.ts';
import { completedConfig } from '../../../support/kms/completed-config.ts';
import { shownText, withOriginsOnly } from '../../../../src/kms/policy/webhook/shown-text.ts';
import { createWebhookPolicy } from '../../../../src/kms/policy/webhook/webhook-policy.ts';
import { sha256 } from '../../../../src/lib/crypto/sha256.ts';
import { MACHINE } from '../../../support/chain/machines.ts';
import { attestedClient, clock, machineOf, testApp } from '../../../support/development-kms.ts';
import { startFakeServer } from '../../../support/http-fake.ts';
import { Replica, STANDALONE } from '../../../support/kms/replica.ts';

const server = await startFakeServer();
afterAll(() => server.close());

const KEY = 'Zq7x-Kw3_vTn9Lp2Rb8sYd4Hc6Jm1Fg5';
const URL_WITH_KEY = `https://base.provider.example/v2/${KEY}`;
const PART_OF_KEY = /Zq7x|Kw3|vTn9|Fg5/i;
/** In the shapes of ethers, of viem and of a provider itself. The last two are not known as outages. */
const FAILURES = [
  `server response 401 Unauthorized (request={  }, info={ "requestUrl": "${URL_WITH_KEY}" }, code=SERVER_ERROR, version=6.13.4)`,
  `HTTP request failed.\n\nStatus: 429\nURL: ${URL_WITH_KEY}\nDetails: "key ${KEY} is over its limit"`,
  `The contract function "isAppAllowed" reverted.\n\nURL: base.provider.example/?apikey=${KEY}`,
  `unknown key '${KEY.slice(0, 8)}...${KEY.slice(-6)}' in ${encodeURIComponent(URL_WITH_KEY)}`,
];
const ABOUT = { status: 'ok', kmsContractAddr: 'kms', gatewayAppId: 'gw', chainId: 5, appImplementation: 'app' };

const answerWith = (answer: (path: string) => [status: number, body: object | string]): void => {
  server.respond = ({ url = '' }, response) => {
    const [status, body] = answer(url);
    response.writeHead(status).end(typeof body === 'string' ? body : JSON.stringify(body));
  };
};
const policyWith = (calls: 'authorize' | 'bootAuth') => createWebhookPolicy({ url: server.url, version: '1', calls });
const denial = (reason: string) => ({ isAllowed: false, gatewayAppId: '', reason });

it('a KMS shows the key in no log, audit record, status, check or answer', async () => {
  const seen: unknown[] = [];
  const note = (...line: unknown[]): void => void seen.push(line);
  const log = { debug: note, info: note, warn: note, error: note };
  const auth_api = { type: 'webhook', webhook: { url: server.url, calls: 'bootAuth' } };
  answerWith(() => [200, { ...ABOUT, isAllowed: true, reason: '' }]);
  const core = { ...STANDALONE, auth_api, audit: { insecure_no_disk: true } };
  const kms = await Replica.start({ core, overrides: { clock, log } });
  const client = await attestedClient(kms.port, machineOf(testApp('refused')));
  for (const message of FAILURES) {
    answerWith((path) => (path === '/' ? [500, { statusCode: 500, message }] : [200, denial(message)]));
    for (const method of ['GetMeta', 'GetAppKey']) seen.push((await client.call(method, {})).json());
    seen.push(await kms.complaints(), await tryPolicy(completedConfig({ core: { auth_api } }, 'test')));
  }
  client.close();
  const all = inspect(seen, { depth: 12, maxArrayLength: null, maxStringLength: null });
  for (const words of ['server response 401 Unauthorized', 'is over its limit', 'reverted', 'unknown key'])
    expect(all).toContain(words);
  expect(all).not.toMatch(PART_OF_KEY);
}, 60_000);

it.each(FAILURES)('no error has the key of %j', async (text) => {
  const [hash, epochs] = ['00'.repeat(32), { currentRootEpoch: 0, currentAppEpoch: 0, latestRootEpoch: 0 }];
  const newer = { ...epochs, currentRootEpochHash: hash, latestRootEpochHash: hash, authorized: false };
  const answers: [number, object | string][] = [
    [500, { message: text }],
    [502, text],
    [200, { error: text }],
    [200, { ...denial(text), ...newer, rejectionReason: text }],
    [200, { ...denial(text), ...newer, rejectionReason: text, gatewayAppId: 'gw' }],
  ];
  for (const answer of answers)
    for (const policy of [policyWith('authorize'), policyWith('bootAuth')]) {
      answerWith(() => answer);
      for (const asked of [() => policy.authorizeKms(MACHINE, 'kms_import_keys'), () => policy.info()]) {
        const error: unknown = await asked().catch((thrown: unknown) => thrown);
        expect(error).toBeInstanceOf(Error);
        expect(inspect(error, { depth: 12 })).not.toMatch(PART_OF_KEY);
      }
    }
});

it.each([
  '',
  'App not deployed or invalid address',
  'KMS is not allowed to boot on this device',
  'TCB status is not up to date',
  'Invalid launch ticket',
  'aggregated MR not allowed',
  "the owner hasn't renewed its allow-list (OutOfDate, since epoch 12); ask again!",
  `compose_hash 0x${MACHINE.composeHash} isn't listed for ${MACHINE.appId.toUpperCase()}: NOT_LISTED`,
  'Gerät nicht zugelassen',
  '设备未注册。',
])('the reason %j stays as it is', async (reason) => {
  answerWith(() => [200, denial(reason)]);
  const decision = policyWith('bootAuth').authorizeApp(MACHINE, 'app_get_key');
  await expect(decision).rejects.toMatchObject({ code: 'NOT_REGISTERED', message: reason });
});

it('keys of the usual forms are hidden wherever they stand', () => {
  for (let seed = 0; seed < 500; seed++) {
    const bytes = Buffer.from(sha256(Buffer.from(String(seed))));
    const hex = bytes.toString('hex');
    const uuid = hex.replace(/(.{8})(.{4})(.{4})(.{4})(.{12}).*/, '$1-$2-$3-$4-$5');
    const random = bytes.toString('base64url');
    for (const key of [`0x${hex}`, hex.slice(0, 32), uuid, random.slice(0, 21), random.toUpperCase()])
      expect(shownText(`bad key ${key}. {"key":"${key}"}`, '{}')).toBe('bad key … {"key":"…"}');
  }
  expect(shownText(`${' '.repeat(4092)}abcd3fgh`, '')).toBe(' …');
});

it("the service's description of itself keeps only the origins of its providers", async () => {
  const ethRpcUrls = [`wss://user:${KEY}@b.example:8546`, `https://c.example?key=${KEY},https://d.example/${KEY}`];
  answerWith(() => [200, { ...ABOUT, ethRpcUrl: URL_WITH_KEY, authApiInfo: { ethRpcUrls, own: 'http://node/' } }]);
  expect(await policyWith('bootAuth').info()).toMatchObject({
    ethRpcUrl: 'https://base.provider.example',
    authApiInfo: '{"ethRpcUrls":["wss://b.example:8546","https://c.example,https://d.example"],"own":"http://node/"}',
  });
  expect(withOriginsOnly(String.raw`{"a":"https:\/\/a.example\/?b\u0026key=${KEY}"}`)).toBe(
    '{"a":"https://a.example"}',
  );
});
