import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import type { BootInfo } from '../../../../src/attestation/evidence/boot-info.ts';
import { messageChain } from '../../../../src/lib/errors/base.ts';
import type { AppAuthorizer } from '../../../../src/kms/authorization/app-authorizer.ts';
import { createWebhookPolicy } from '../../../../src/kms/policy/webhook/webhook-policy.ts';

const info: BootInfo = {
  teeVariant: 'dstack-tdx',
  mrAggregated: 'a1'.repeat(32),
  osImageHash: '05'.repeat(32),
  mrSystem: 'b2'.repeat(32),
  appId: 'ab'.repeat(20),
  composeHash: 'c0'.repeat(32),
  instanceId: '',
  deviceId: 'dd'.repeat(32),
  keyProviderInfo: '',
  tcbStatus: 'UpToDate',
  advisoryIds: [],
};
const YES = JSON.stringify({ isAllowed: true, gatewayAppId: 'gw', reason: '' });
const NO = JSON.stringify({ isAllowed: false, gatewayAppId: 'gw', reason: 'withdrawn' });

interface Question {
  readonly request: IncomingMessage;
  answer(text: string, status?: number): void;
}

let backend: Server;
let port: number;
let questions: Question[];
let onQuestion: (question: Question) => void;

beforeAll(async () => {
  backend = createServer((request: IncomingMessage, response: ServerResponse) => {
    request.resume();
    request.once('end', () => {
      const question = { request, answer: (text: string, status = 200) => void response.writeHead(status).end(text) };
      questions.push(question);
      onQuestion(question);
    });
  });
  await new Promise<void>((resolve) => backend.listen(0, '127.0.0.1', resolve));
  ({ port } = backend.address() as AddressInfo);
});
beforeEach(() => {
  questions = [];
  onQuestion = ({ answer }) => answer(YES);
});
afterAll(() => {
  backend.closeAllConnections();
  backend.close();
});

/** Leaves requests unanswered until the test answers them. */
const hold = (): void => void (onQuestion = () => undefined);
async function questionNumber(number: number): Promise<Question> {
  for (;;) {
    const found = questions[number];
    if (found !== undefined) return found;
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
}
/** It has found out already by which calls to ask. */
async function knownPolicy(): Promise<AppAuthorizer> {
  const policy = createWebhookPolicy({ url: `http://127.0.0.1:${port}`, version: '1' });
  await policy.authorizeApp(info, 'app_get_key');
  questions = [];
  return policy;
}
const outcome = (asked: Promise<unknown>): Promise<string> =>
  asked.then(
    () => 'yes',
    (error: unknown) => messageChain(error),
  );

describe('secrets in the URL of the policy service', () => {
  const secrets = [
    'alice',
    's3cr3t/pass',
    's3cr3t%2Fpass',
    't0ken',
    Buffer.from('alice:s3cr3t/pass').toString('base64'),
  ];
  const policy = (at = port) =>
    createWebhookPolicy({ url: `http://alice:s3cr3t%2Fpass@127.0.0.1:${at}/auth?key=t0ken`, version: '1' });

  it('are sent', async () => {
    await policy().authorizeApp(info, 'app_get_key');
    await policy()
      .info()
      .catch(() => undefined);
    expect(questions.map(({ request }) => [request.url, request.headers.authorization])).toEqual([
      ['/auth/authorizeApp?key=t0ken', `Basic ${secrets[4]}`],
      ['/auth/bootAuth/app?key=t0ken', `Basic ${secrets[4]}`],
      ['/auth?key=t0ken', `Basic ${secrets[4]}`],
    ]);
  });

  it.each([
    ['nobody answers', () => policy(1)],
    ['it is refused by somebody who quotes the request', () => policy()],
  ])('are in no error: %s', async (_name, create) => {
    onQuestion = ({ request, answer }) =>
      answer(`no ${request.url} for ${request.headers.authorization} of alice with s3cr3t/pass`, 403);
    const error: unknown = await create()
      .authorizeApp(info, 'app_get_key')
      .catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({
      code: 'BACKEND_UNAVAILABLE',
      message: expect.stringMatching(/\/auth\/(authorizeApp|bootAuth\/app)/),
    });
    for (let at = error; at instanceof Error; at = at.cause) {
      const shown = `${at.stack} ${JSON.stringify(at)}`;
      for (const secret of secrets) expect(shown).not.toContain(secret);
    }
  });
});

describe('a question to the policy service', () => {
  it('is asked once at a time, and answers nobody who came after it was sent', async () => {
    const policy = await knownPolicy();
    hold();
    const first = outcome(policy.authorizeApp(info, 'app_get_key'));
    const sent = await questionNumber(0);
    const later = Array.from({ length: 50 }, () => outcome(policy.authorizeApp(info, 'app_get_key')));
    const other = outcome(policy.authorizeApp({ ...info, appId: 'cd'.repeat(20) }, 'app_get_key'));
    (await questionNumber(1)).answer(YES);
    expect(await other).toBe('yes');
    expect(questions.length).toBe(2);
    sent.answer(YES);
    expect(await first).toBe('yes');
    (await questionNumber(2)).answer(NO);
    expect(new Set(await Promise.all(later))).toEqual(new Set(['withdrawn']));
    const after = outcome(policy.authorizeApp(info, 'app_get_key'));
    (await questionNumber(3)).answer(YES);
    expect(await after).toBe('yes');
    expect(questions.length).toBe(4);
  });

  it('that gets no answer does not hold up the next one like it', async () => {
    const policy = await knownPolicy();
    hold();
    const lost = outcome(policy.authorizeApp(info, 'app_get_key'));
    const { request } = await questionNumber(0);
    const next = outcome(policy.authorizeApp(info, 'app_get_key'));
    (await questionNumber(1)).answer(YES);
    expect(await next).toBe('yes');
    request.socket.destroy();
    expect(await lost).toContain('error sending request');
  });
});
