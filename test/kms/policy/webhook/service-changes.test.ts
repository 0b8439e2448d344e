// What the KMS remembers about a policy service, which can be replaced, or hidden by a proxy, between two requests.
import { hash } from 'node:crypto';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { FileCalls } from '../../../../src/kms/policy/webhook/file-calls.ts';
import { FILE_CALLS } from '../../../../src/kms/policy/webhook/webhook-calls.ts';
import type { WebhookResponse } from '../../../../src/kms/policy/webhook/webhook-exchange.ts';
import { WebhookGenerations } from '../../../../src/kms/policy/webhook/webhook-generation.ts';
import { createWebhookPolicy } from '../../../../src/kms/policy/webhook/webhook-policy.ts';
import { MACHINE } from '../../../support/chain/machines.ts';
import { startFakeServer } from '../../../support/http-fake.ts';

function responseOf(status: number, json: object = {}, avoidAddress = (): void => undefined): WebhookResponse {
  const read: WebhookResponse['read'] = (schema) => (status === 200 ? schema.parse(json) : expect.unreachable());
  return { status, json, policyRevision: undefined, avoidAddress, shown: String, read };
}

const HASH = 'ee'.repeat(32);
const { appId } = MACHINE;

describe('the leak records of a service', () => {
  const CURRENT = responseOf(200, { ...FILE_CALLS, dstackRequestId: 'id' });
  const [OF_ANOTHER_MAKE, DOWN] = [responseOf(200), responseOf(502)];

  function service(about: WebhookResponse) {
    const answers = { about, leaks: responseOf(200, { leaks: { [appId]: 7 } }) };
    const asked: string[] = [];
    const calls = new FileCalls(async (path, body) => {
      asked.push(body ?? 'about');
      return path === '' ? answers.about : answers.leaks;
    });
    /** What was asked, what was learnt, and whether the service lists no leaks. */
    const turn = async () => {
      const leaks = await calls.nextLeakMarks().catch(() => 'failed');
      return [asked.splice(0).join(' '), leaks, calls.listsNoLeaks];
    };
    return { answers, calls, turn };
  }

  it('are read page by page, and the service is looked at again when it loses the call', async () => {
    const { answers, calls, turn } = service(CURRENT);
    calls.areOffered = true;
    expect(await turn()).toEqual(['about {"page":0}', { [appId]: 7 }, false]);
    for (const id of [`0${appId}`, `${appId}z`]) {
      answers.leaks = responseOf(200, { leaks: { [id]: 7 } });
      expect(await turn()).toEqual([expect.stringMatching(/^{"page":[12]}$/), 'failed', false]);
    }
    Object.assign(answers, { leaks: responseOf(404), about: OF_ANOTHER_MAKE });
    expect(await turn()).toEqual(['{"page":3}', 'failed', false]);
    expect(await turn()).toEqual(['about', {}, true]);
  });

  it('are unknown while it is down, and it is asked again', async () => {
    const { answers, turn } = service(DOWN);
    expect(await turn()).toEqual(['about', {}, false]);
    answers.about = CURRENT;
    expect(await turn()).toEqual(['about {"page":0}', { [appId]: 7 }, false]);
  });

  it('of another make are not asked for, until a decision shows that ours has replaced it', async () => {
    const { answers, calls, turn } = service(OF_ANOTHER_MAKE);
    expect([await turn(), await turn()]).toEqual([
      ['about', {}, true],
      ['', {}, true],
    ]);
    answers.about = CURRENT;
    calls.areOffered = true;
    expect(await turn()).toEqual(['about {"page":0}', { [appId]: 7 }, false]);
  });
});

it.each([
  [429, true],
  [404, false],
])('after a %i from something else, the calls of `dstack policy serve` are still made: %s', async (status, are) => {
  const calls = new FileCalls(async () => responseOf(status));
  calls.areOffered = true;
  await expect(calls.decide('app', MACHINE)).rejects.toThrow();
  expect(calls.areOffered).toBe(are);
});

describe('the generation of the calls', () => {
  const epochs = { currentRootEpoch: 0, currentAppEpoch: 0, latestRootEpoch: 0 };
  const hashes = { currentRootEpochHash: HASH, latestRootEpochHash: HASH };
  const NEWER = responseOf(200, { authorized: false, rejectionReason: '', gatewayAppId: '', ...epochs, ...hashes });
  const options = { onChange: () => undefined, now: () => 0 };

  it('is asked for in the first seconds of a process too', async () => {
    expect(await new WebhookGenerations(async () => NEWER, options).current()).toBe('authorize');
  });

  it('stays the newer when a late answer is from an older service', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    let answerLate = (_response: WebhookResponse): void => undefined;
    const answers = [new Promise<WebhookResponse>((resolve) => (answerLate = resolve))];
    const generations = new WebhookGenerations(async () => answers.pop() ?? NEWER, options);
    const looks = [generations.current(), generations.current()];
    await vi.runAllTimersAsync();
    answerLate(responseOf(404));
    expect([...(await Promise.all(looks)), generations.known]).toEqual(['authorize', 'authorize', 'authorize']);
  });

  it('is asked of another address after an answer that does not tell it', async () => {
    const avoidAddress = vi.fn();
    const generations = new WebhookGenerations(async () => responseOf(500, {}, avoidAddress), options);
    await expect(generations.current()).rejects.toMatchObject({ code: 'BACKEND_UNAVAILABLE' });
    expect(avoidAddress).toHaveBeenCalledOnce();
  });
});

it('a service of another make is known by its URL, is told an earlier root, and has its faults as causes', async () => {
  const [server, asked] = [await startFakeServer(), [] as unknown[]];
  onTestFinished(() => server.close());
  server.respond = ({ headers }, response, body) => {
    asked.push([headers['content-type'], body && JSON.parse(body).requestedRootEpoch]);
    response.end('{}');
  };
  const policy = createWebhookPolicy({ url: server.url, version: '1', calls: 'authorize' });
  const source = policy.epochSource.kind === 'asked' ? policy.epochSource : expect.unreachable();
  expect([await policy.exists(appId, 'a'), source.unlistedPolicy()]).toEqual([true, '']);
  expect([await source.nextLeakMarks(), source.unlistedPolicy()]).toEqual([{}, hash('sha256', `${server.url}/`)]);
  const decide = () => policy.authorizeApp(MACHINE, 'app_get_key', { rootEpoch: 2 });
  await expect(decide()).rejects.toMatchObject({ code: 'BACKEND_ANSWER_INVALID', cause: { name: 'ZodError' } });
  expect(asked).toEqual([
    [undefined, ''],
    ['application/json', 2],
  ]);
  server.respond = (_request, response) => void response.destroy();
  await expect(decide()).rejects.toMatchObject({ code: 'BACKEND_UNAVAILABLE', cause: expect.any(Error) });
});
