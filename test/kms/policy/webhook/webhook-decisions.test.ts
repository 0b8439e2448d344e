// How the answers of a policy service become decisions.
import { afterAll, describe, expect, it } from 'vitest';
import type { BootInfo } from '../../../../src/attestation/evidence/boot-info.ts';
import { SeenRevision } from '../../../../src/kms/policy/seen-revision.ts';
import { createWebhookPolicy, type WebhookOptions } from '../../../../src/kms/policy/webhook/webhook-policy.ts';
import { messageChain } from '../../../../src/lib/errors/base.ts';
import { SILENT } from '../../../../src/lib/log/log.ts';
import { MACHINE } from '../../../support/chain/machines.ts';
import { startFakeServer } from '../../../support/http-fake.ts';
import { refusedWith } from '../../../support/refused-with.ts';

const server = await startFakeServer();
afterAll(() => server.close());

/** A body, or a status with or without one. */
type Answer = object | number | [status: number, body: object];

/** A policy whose service answers by path, and with 404 elsewhere. */
function serviceWith(answers: Record<string, Answer>, options: Partial<WebhookOptions> = {}) {
  const asked: { path: string; body: Record<string, unknown>; headers: object }[] = [];
  server.respond = ({ url: path = '', headers }, response, text) => {
    asked.push({ path, body: JSON.parse(text || '{}'), headers });
    const answer = answers[path] ?? 404;
    const [status, body] = Array.isArray(answer) ? answer : typeof answer === 'number' ? [answer] : [200, answer];
    response.writeHead(status).end(JSON.stringify(body));
  };
  const policy = createWebhookPolicy({ url: server.url, version: '1', ...options });
  const decide = (info: BootInfo = MACHINE) => policy.authorizeApp(info, 'app_get_key');
  const source = policy.epochSource.kind === 'asked' ? policy.epochSource : expect.unreachable();
  return { policy, source, decide, answers, asked, paths: () => asked.splice(0).map(({ path }) => path) };
}

const [HASH, LATEST] = ['ee'.repeat(32), 'ff'.repeat(32)];
const OLDER = { isAllowed: true, gatewayAppId: 'gw', reason: '' };
const NEWER = {
  authorized: true,
  rejectionReason: '',
  gatewayAppId: 'gw',
  currentRootEpoch: 1,
  currentAppEpoch: 3,
  currentRootEpochHash: HASH,
  latestRootEpoch: 2,
  latestRootEpochHash: LATEST,
};
const ROOTS = { rootEpoch: 1, rootEpochHash: HASH, latestRootEpoch: 2, latestRootEpochHash: LATEST };
const NO_ROOTS = {
  ...NEWER,
  authorized: false,
  rejectionReason: 'Root epoch not registered',
  currentRootEpochHash: '0'.repeat(64),
};
const RULES = { requireSessionBinding: true, identityNames: ['db'], tokenAudiences: ['vault'] };
const ABOUT = { status: 'ok', kmsContractAddr: 'kms', gatewayAppId: 'gw', chainId: 5, appImplementation: 'app' };
const APP_PATH = `/app/0x${MACHINE.appId}`;

const older = (answer: Answer, more?: Partial<WebhookOptions>) =>
  serviceWith({ '/bootAuth/app': answer }, { calls: 'bootAuth', ...more });
const newer = (answer: Answer, more?: Partial<WebhookOptions>) =>
  serviceWith({ '/authorizeApp': answer }, { calls: 'authorize', ...more });
const codeOf = (decision: Promise<unknown>): Promise<string> =>
  decision.then(() => 'allowed').catch(({ code }: { code: string }) => code);

describe("another party's service", () => {
  it('allows nothing with a status below 100', async () => {
    const { decide } = older(OLDER);
    const body = JSON.stringify(OLDER);
    server.respond = ({ socket }) => void socket.end(`HTTP/1.1 099 X\r\ncontent-length: ${body.length}\r\n\r\n${body}`);
    expect(await codeOf(decide())).toBe('BACKEND_UNAVAILABLE');
  });

  it('allows with its rules and epochs', async () => {
    expect(await older({ ...OLDER, ...RULES }).decide()).toStrictEqual({ gatewayAppId: 'gw', ...RULES });
    const stay = { appRootEpoch: 0, leakedAppEpoch: 2 };
    const { decide, policy } = newer({ ...NEWER, ...RULES, ...stay, oldestRootEpoch: 0 });
    const epochs = { ...ROOTS, appEpoch: 3, oldestRootEpoch: 0 };
    expect(await decide()).toEqual({ gatewayAppId: 'gw', ...RULES, ...stay, epochs });
    expect([policy.development, await policy.exists(MACHINE.appId, 'any')]).toEqual([false, true]);
  });

  it.each<[string, Answer, string]>([
    ['a refusal', { ...OLDER, isAllowed: false }, 'NOT_REGISTERED'],
    ['a text for true', { ...OLDER, isAllowed: 'true' }, 'BACKEND_ANSWER_INVALID'],
    ['no body', 200, 'BACKEND_ANSWER_INVALID'],
    ['the last status of success', [299, OLDER], 'allowed'],
    ['consent in a redirect', [300, OLDER], 'BACKEND_UNAVAILABLE'],
    ['consent in an error', [500, OLDER], 'BACKEND_UNAVAILABLE'],
    ['more than 64 KiB', { ...OLDER, reason: 'x'.repeat(65_536) }, 'BACKEND_UNAVAILABLE'],
  ])('that answers the older call with %s', async (_, answer, code) => {
    expect(await codeOf(older(answer).decide())).toBe(code);
  });

  it.each<[string, object, field: string]>([
    ['a stay without the oldest root', { appRootEpoch: 0 }, 'oldestRootEpoch'],
    ['a stay before the oldest root', { appRootEpoch: 0, oldestRootEpoch: 1 }, 'oldestRootEpoch'],
    ['a leak of the current keys', { leakedAppEpoch: 3 }, 'leakedAppEpoch'],
    ['an epoch of 33 bits', { leakedAppEpoch: 2 ** 32, currentAppEpoch: 2 ** 33 }, 'leakedAppEpoch'],
    ['a text for the demand of binding', { requireSessionBinding: 'yes' }, 'requireSessionBinding'],
  ])('allows nothing with %s, and the field is named', async (_, more, field) => {
    const error: unknown = await newer({ ...NEWER, ...more })
      .decide()
      .catch((thrown: unknown) => thrown);
    expect(error).toEqual(refusedWith('BACKEND_ANSWER_INVALID', `the policy has a malformed ${field};`));
  });

  it('is told the operation and the wanted epochs, and asked about a KMS as a KMS', async () => {
    const { policy, asked } = serviceWith({ '/authorizeKms': NEWER }, { calls: 'authorize' });
    await policy.authorizeKms({ ...MACHINE, gcpProject: '7' }, 'kms_import_keys', { rootEpoch: 0, appEpoch: 1 });
    const body = { ...MACHINE, operation: 'kms_import_keys', requestedRootEpoch: 0, requestedAppEpoch: 1 };
    const headers = expect.objectContaining({ 'content-type': 'application/json', 'user-agent': 'dstack-kms/1' });
    expect(asked).toEqual([{ path: '/authorizeKms', body, headers }]);
  });

  it.each([
    ['bootAuth', undefined, 'old'],
    ['bootAuth', 'pcr4', MACHINE.deviceId],
    ['authorize', undefined, MACHINE.deviceId],
    ['authorize', 'legacy', 'old'],
  ] as const)('with the calls %s and the setting %s, gets the device id %s', async (calls, nitroDeviceId, sent) => {
    const { policy, decide, asked } = serviceWith(
      { '/authorizeApp': NEWER, '/bootAuth/app': OLDER },
      { calls, nitroDeviceId },
    );
    await decide({ ...MACHINE, legacyDeviceId: 'old' });
    expect([asked[0]?.body['deviceId'], await policy.usesLegacyDeviceIds()]).toEqual([sent, sent === 'old']);
  });

  it.each([
    ['Authorization backend unavailable', '', 'BACKEND_CHAIN_UNAVAILABLE'],
    ['failed (code=TIMEOUT)', '', 'BACKEND_CHAIN_UNAVAILABLE'],
    ['HTTP request failed.', '', 'BACKEND_CHAIN_UNAVAILABLE'],
    ['connect ECONNREFUSED', '', 'BACKEND_CHAIN_UNAVAILABLE'],
    ['connect ECONNREFUSED', 'gw', 'NOT_REGISTERED'],
    ['app: authorization backend unavailable', '', 'NOT_REGISTERED'],
    ['authorization backend unavailable for it', '', 'NOT_REGISTERED'],
    ['app: HTTP request failed.', '', 'NOT_REGISTERED'],
  ])('that refuses with %j and the gateway %j: %s', async (reason, gatewayAppId, code) => {
    expect(await codeOf(older({ isAllowed: false, reason, gatewayAppId }).decide())).toBe(code);
  });

  it('is quoted briefly, and without the addresses of its chain', async () => {
    const reason = `ETIMEDOUT http://a/key https://b/key ws://c/key wss://d/key ${'no '.repeat(300)}`;
    const outage = await older({ isAllowed: false, reason, gatewayAppId: '' }).decide().catch(messageChain);
    expect(outage).toMatch(/ETIMEDOUT … [no ]{400,500}$/);
    expect(await older([500, { reason }]).decide().catch(messageChain)).toMatch(/returned 500: .*… [no ]{400,500}$/);
  });

  it('is quoted in ordinary words and the values that it got, unless it is `dstack policy serve`', async () => {
    const reason = `${MACHINE.appId} is not in /etc/policy.json`;
    const said = (more: object) =>
      older({ ...OLDER, isAllowed: false, reason, ...more })
        .decide()
        .catch(messageChain);
    expect([await said({}), await said({ policyFileCalls: 1 })]).toEqual([`${MACHINE.appId} is not in …`, reason]);
  });

  it('gets advice for a contract, with the epoch of a refusal by the newer call', async () => {
    const adviceOf = async ({ policy, decide }: ReturnType<typeof serviceWith>) =>
      policy.advise(
        'app',
        MACHINE,
        await decide().then(
          () => expect.unreachable(),
          (error: Error) => error,
        ),
      ).changes[0]?.text;
    const reason = 'Device not allowed';
    expect(await adviceOf(newer({ ...NEWER, authorized: false, rejectionReason: reason }))).toMatch(
      /^addDeviceAtEpoch\(3,/,
    );
    expect(await adviceOf(older({ ...OLDER, isAllowed: false, reason }))).toMatch(/^addDevice\(/);
  });

  it('describes itself', async () => {
    const described = { gatewayAppId: 'gw', kmsContractAddress: 'kms', chainId: 5n, appImplementation: 'app' };
    expect(await serviceWith({ '/': ABOUT }).policy.info()).toEqual({ ...described, ethRpcUrl: null, rootEpoch: null });
    const more = { ethRpcUrl: 'https://node.test', rootEpoch: 1, policyDigest: HASH };
    const full = serviceWith({ '/': { ...ABOUT, ...more, authApiInfo: { a: 1 } } });
    expect(await full.policy.info()).toEqual({ ...described, ...more, authApiInfo: '{"a":1}' });
  });
});

describe('the generation of the calls', () => {
  it.each<[string, Answer, outcome: string]>([
    ['a decision', NEWER, 'authorize'],
    ['a refusal', { ...NEWER, authorized: false, rejectionReason: 'Root epoch not registered' }, 'authorize'],
    ['no roots', NO_ROOTS, 'bootAuth'],
    ['no roots, and consent', { ...NO_ROOTS, authorized: true }, 'authorize'],
    ['a hash that begins with zeros', { ...NO_ROOTS, currentRootEpochHash: '1'.padStart(64, '0') }, 'authorize'],
    ['a hash that ends with zeros', { ...NO_ROOTS, currentRootEpochHash: '1'.padEnd(64, '0') }, 'authorize'],
    ['a longer reason', { ...NO_ROOTS, rejectionReason: 'Root epoch not registered yet' }, 'authorize'],
    ['a quoted reason', { ...NO_ROOTS, rejectionReason: 'app: Root epoch not registered' }, 'authorize'],
    ['no roots in a policy file', { ...NO_ROOTS, policyFileCalls: 1 }, 'authorize'],
    ['no decision from a policy file', [404, { policyFileCalls: 1 }], 'BACKEND_UNAVAILABLE'],
    ['an older decision', OLDER, 'bootAuth'],
    ['an older decision and 400', [400, OLDER], 'bootAuth'],
    ['an older decision and 500', [500, OLDER], 'BACKEND_UNAVAILABLE'],
    ...[401, 404, 499, 501].map((status): [string, Answer, string] => [String(status), status, 'bootAuth']),
    ...[200, 302, 400, 422, 500].map((status): [string, Answer, string] => [
      String(status),
      status,
      'BACKEND_UNAVAILABLE',
    ]),
  ])('after %s to the newer call', async (_, answer, outcome) => {
    const found: string[] = [];
    const { policy } = serviceWith({ '/authorizeApp': answer }, { onGeneration: (one) => void found.push(one) });
    await policy.appEpoch(MACHINE.appId, '').catch(({ code }: { code: string }) => found.push(code));
    expect([found, await policy.hasEpochs()]).toEqual([[outcome], outcome === 'authorize']);
  });

  it('is found again after ten seconds, and never goes back to the older', async () => {
    const [time, found] = [{ now: 50_000 }, [] as string[]];
    const options = { now: () => time.now, onGeneration: (one: string) => void found.push(one) };
    const { answers, decide, paths, asked } = serviceWith({ '/bootAuth/app': OLDER }, options);
    const pathsAfter = async (ms: number): Promise<string> => {
      time.now += ms;
      await codeOf(decide());
      return paths().join(' ');
    };
    await decide();
    expect(asked[0]?.body).toMatchObject({ appId: '00'.repeat(20), advisoryIds: [] });
    expect(paths()).toHaveLength(2);
    expect(await pathsAfter(10_000)).toBe('/bootAuth/app');
    expect(await pathsAfter(1)).toBe('/authorizeApp /bootAuth/app');
    answers['/authorizeApp'] = NEWER;
    expect(await pathsAfter(10_001)).toBe('/authorizeApp /authorizeApp');
    answers['/authorizeApp'] = 404;
    expect(await pathsAfter(99_000)).toBe('/authorizeApp');
    expect(found).toEqual(['bootAuth', 'authorize']);
  });

  it('is the newer for a bootstrap before roots are registered, if the service has it', async () => {
    const bootstrap = async (toNewerCall: Answer): Promise<string[]> => {
      const { policy, paths } = serviceWith({
        '/authorizeApp': toNewerCall,
        '/authorizeKms': NEWER,
        '/bootAuth/kms': OLDER,
      });
      for (const operation of ['kms_bootstrap', 'kms_serve'] as const) await policy.authorizeKms(MACHINE, operation);
      return paths().slice(1);
    };
    expect(await bootstrap(NO_ROOTS)).toEqual(['/authorizeKms', '/bootAuth/kms']);
    expect(await bootstrap(404)).toEqual(['/bootAuth/kms', '/bootAuth/kms']);
  });

  it('decides about device ids once it is found, and counts as the older until then', async () => {
    expect(await serviceWith({ '/authorizeApp': NEWER }).policy.usesLegacyDeviceIds()).toBe(false);
    expect(await serviceWith({ '/authorizeApp': 500 }).policy.usesLegacyDeviceIds()).toBe(true);
    expect([await newer(404).policy.hasEpochs(), await older(404).policy.hasEpochs()]).toEqual([true, false]);
  });
});

describe('the epochs that a service tells', () => {
  const { appId } = MACHINE;
  const told = async (calls: 'authorize' | 'bootAuth', answer: Answer) => {
    const { policy, source } = serviceWith({ [APP_PATH]: answer }, { calls });
    const single = [policy.appEpoch(appId, ''), policy.appRootEpoch(appId, ''), source.leakedAppEpoch(appId, '')];
    return [await Promise.all(single), await source.lookUp(appId)];
  };
  const EPOCHS = { currentAppEpoch: 3, appRootEpoch: 1, leakedAppEpoch: 2 };
  const FIRST = [0, undefined, undefined];

  it('of an application are the first, unless the newer calls know others', async () => {
    expect(await told('authorize', EPOCHS)).toEqual([[3, 1, 2], { appEpoch: 3, appRootEpoch: 1, leakedAppEpoch: 2 }]);
    expect(await told('authorize', 404)).toEqual([FIRST, null]);
    expect(await told('bootAuth', EPOCHS)).toEqual([FIRST, { appEpoch: 0 }]);
    await expect(told('authorize', { ...EPOCHS, leakedAppEpoch: 3 })).rejects.toThrow('failed to decode');
  });

  it('of the root come with a hash, or not at all', async () => {
    const rootOf = (answer: object, calls: 'authorize' | 'bootAuth' = 'authorize') =>
      serviceWith({ '/': answer }, { calls }).policy.currentRoot();
    const root = { rootEpoch: 1, rootEpochHash: HASH, oldestRootEpoch: 0 };
    expect([await rootOf(root), await rootOf({}), await rootOf(root, 'bootAuth')]).toEqual([
      root,
      undefined,
      undefined,
    ]);
    for (const half of [{ rootEpoch: 1 }, { rootEpochHash: HASH }])
      await expect(rootOf(half)).rejects.toThrow('decode');
    const unreadable = { ...ROOTS, isStayUnreadable: true };
    expect(await rootOf({ policyFileCalls: 1, roots: unreadable })).toEqual(unreadable);
    expect(await rootOf({ policyFileCalls: 1, roots: null })).toBeUndefined();
  });
});

describe('the revision of an answer', () => {
  const at = (number: number, more: object = {}) => ({ ...OLDER, policyRevision: { number, hash: HASH, ...more } });

  it('comes with the decision, and no earlier one decides after it', async () => {
    const { decide, answers, asked } = older(at(2), { seen: new SeenRevision('service', SILENT) });
    expect(await decide()).toMatchObject({ policyRevision: 2 });
    for (const answer of [at(1), OLDER, at(3, { follows: null })]) {
      answers['/bootAuth/app'] = answer;
      expect(await codeOf(decide())).toBe('BACKEND_ANSWER_INVALID');
    }
    const sent = asked.map(({ headers }) => Reflect.get(headers, 'dstack-policy-revision'));
    expect(sent.slice(0, 2)).toEqual([undefined, `2:${HASH}`]);
    answers['/bootAuth/app'] = [500, OLDER];
    expect(await codeOf(decide())).toBe('BACKEND_UNAVAILABLE');
  });

  it('is not taken for a lost one if the service was not told', async () => {
    const { decide, answers } = older(at(2), { seen: new SeenRevision('service', SILENT) });
    await decide();
    answers['/bootAuth/app'] = at(3, { follows: null, told: false });
    await expect(decide()).rejects.toThrow('a proxy');
    answers['/bootAuth/app'] = at(3, { follows: 2, told: 'of another meaning' });
    expect(await decide()).toMatchObject({ policyRevision: 3 });
  });

  it('is kept for advice while the service misses it', async () => {
    const seen = new SeenRevision('service', SILENT);
    const { decide, answers } = older(at(2), { seen });
    for (const rememberedRevision of [{ number: 4, hash: HASH }, 'malformed']) {
      answers['/bootAuth/app'] = [503, { rememberedRevision }];
      expect([await codeOf(decide()), seen.ofService]).toEqual(['BACKEND_UNAVAILABLE', [{ number: 4, hash: HASH }]]);
    }
  });

  it('is none where the member has another meaning', async () => {
    expect(await older({ ...OLDER, policyRevision: 'v7' }).decide()).not.toHaveProperty('policyRevision');
  });
});

describe('`dstack policy serve`', () => {
  const OWN = { policyFileCalls: 1 };
  const ALLOWED = { gatewayAppId: 'file', policyVersion: HASH, epochs: { ...ROOTS, appEpoch: 3 }, ...RULES };
  const serving = (decision: object, more: Record<string, Answer> = {}) => {
    const answers = { '/authorizeApp': { ...NEWER, ...OWN }, '/file/app': { ...OWN, ...decision }, ...more };
    return serviceWith(answers, { calls: 'authorize' });
  };

  it('decides by its own calls, which get every field', async () => {
    const { policy, decide, asked, paths } = serving(
      { allowed: ALLOWED },
      { '/file/kms': { ...OWN, allowed: ALLOWED } },
    );
    expect(await decide()).toEqual(ALLOWED);
    expect(paths()).toEqual(['/authorizeApp', '/file/app']);
    await decide({ ...MACHINE, gcpProject: '7' });
    await policy.authorizeKms(MACHINE, 'kms_import_keys', { rootEpoch: 0 });
    expect(asked).toMatchObject([
      { path: '/file/app', body: { ...MACHINE, gcpProject: '7' } },
      { path: '/file/kms', body: { ...MACHINE, requestedRootEpoch: 0 } },
    ]);
  });

  it('is asked by the older calls where the configuration says so', async () => {
    expect(await older({ ...OLDER, ...OWN }).decide()).toEqual({ gatewayAppId: 'gw' });
  });

  it.each([
    ['NOT_REGISTERED', 'PolicyError'],
    ['GPU_NOT_ATTESTED', 'AppraisalError'],
  ])('refuses with %s, and advises', async (code, name) => {
    const denied = { code, message: 'no' };
    const advice = { reasons: [denied], changes: [{ place: 'apps', text: 'add it' }], allowsImage: true };
    const { policy, decide } = serving({ denied, advice });
    const refusal = await decide().then(
      () => expect.unreachable(),
      (error: Error) => error,
    );
    expect(refusal).toMatchObject({ name, ...denied });
    expect(policy.advise('app', MACHINE, refusal)).toMatchObject(advice);
    expect(policy.advise('app', MACHINE, new Error('earlier'))).toEqual({
      reasons: [],
      changes: [],
      allowsImage: false,
    });
  });

  it.each([
    [{ malformed: ['devices'] }, 'is malformed'],
    [{ malformed: ['a b'] }, 'failed to decode'],
    [{ allowed: { ...ALLOWED, ruleOfALaterRelease: true } }, 'failed to decode'],
    [{}, 'failed to decode'],
  ])('allows nothing with %j', async (decision, text) => {
    await expect(serving(decision).decide()).rejects.toEqual(refusedWith('BACKEND_ANSWER_INVALID', text));
  });

  it("knows the key names until another service has decided, and a proxy's error does not end that", async () => {
    const { policy, decide, answers, asked } = serving(
      { allowed: ALLOWED },
      { '/file/key': { ...OWN, exists: false } },
    );
    const exists = () => policy.exists(MACHINE.appId, 'a');
    await decide();
    expect([await exists(), asked.at(-1)?.body]).toEqual([false, { appId: MACHINE.appId, name: 'a' }]);
    Object.assign(answers, { '/file/app': 500, '/authorizeApp': 500 });
    expect([await codeOf(decide()), await codeOf(decide())]).toEqual(['BACKEND_UNAVAILABLE', 'BACKEND_UNAVAILABLE']);
    expect(await exists()).toBe(false);
    answers['/authorizeApp'] = NEWER;
    expect(await decide()).toMatchObject({ gatewayAppId: 'gw' });
    expect(await exists()).toBe(true);
  });
});
