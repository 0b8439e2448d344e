import { expect, it, onTestFinished } from 'vitest';
import { SeenRevision } from '../../../../src/kms/policy/seen-revision.ts';
import { FILE_CALLS, REQUEST_ID } from '../../../../src/kms/policy/webhook/webhook-calls.ts';
import { createWebhookExchange } from '../../../../src/kms/policy/webhook/webhook-exchange.ts';
import { PolicyWentBack } from '../../../../src/lib/errors/policy-error.ts';
import { SILENT } from '../../../../src/lib/log/log.ts';
import { startFakeServer } from '../../../support/http-fake.ts';

type Reply = readonly [status: number, json: object] | 'silence';
const revision = (number: number) => ({ number, hash: String(number).repeat(64) });
const ours = (status: number, json: object): Reply => [status, { ...FILE_CALLS, ...json }];
const YES = ours(200, { allowed: {} });
const SICK = ours(503, { concerns: ['database'] });

/** Gives the replies in turn, and then repeats the last. */
async function replying(replies: readonly Reply[], seen?: SeenRevision, onRequest = (): void => undefined) {
  const server = await startFakeServer();
  onTestFinished(() => server.close());
  server.respond = ({ headers }, response) => {
    onRequest();
    const reply = replies[server.asked.length - 1] ?? replies.at(-1) ?? 'silence';
    if (reply === 'silence') return;
    response.writeHead(reply[0]).end(JSON.stringify({ ...reply[1], [REQUEST_ID.member]: headers[REQUEST_ID.header] }));
  };
  const exchange = createWebhookExchange(server.url, 'test', 20_000, undefined, undefined, seen);
  /** @returns the status, and the number of all requests so far */
  return async () => [(await exchange('file/app', '{}')).status, server.asked.length];
}

it.each<[string, Reply]>([
  ['an instance without its database', SICK],
  ["a proxy's 502", [502, {}]],
])('asks again after %s', async (_, first) => {
  expect(await (await replying([first, YES]))()).toEqual([200, 2]);
});

it.each<[string, Reply]>([
  ['a denial', ours(200, { denied: [] })],
  ['a database that went back', ours(503, { concerns: ['went-back'] })],
  ['a file that went back', ours(503, { concerns: ['stale', 'went-back'] })],
  ['a file that cannot be read', ours(503, { concerns: ['stale', 'unreadable'] })],
  ['a malformed entry', ours(503, { concerns: ['mistake'] })],
  ['a status of 500', [500, {}]],
])('lets no other instance overrule %s', async (_, first) => {
  expect(await (await replying([first, YES]))()).toEqual([first[0], 1]);
});

it('holds a repetition against the revision that is the highest by then, and does not repeat its refusal', async () => {
  const seen = new SeenRevision('test', SILENT);
  const at = (number: number) => ours(200, { policyRevision: revision(number) });
  const ask = await replying([SICK, at(1), at(2)], seen, () => seen.accept(revision(2)));
  await expect(ask()).rejects.toThrow(PolicyWentBack);
});

it('makes four attempts, and two while all instances are sick', async () => {
  const ask = await replying([...Array<Reply>(6).fill(SICK), YES, SICK]);
  expect([await ask(), await ask(), await ask(), await ask()]).toEqual([
    [503, 4],
    [503, 6],
    [200, 7],
    [503, 11],
  ]);
});

it('does not wait for an instance that has gone silent', async () => {
  const ask = await replying([YES, 'silence', YES]);
  expect([await ask(), await ask()]).toEqual([
    [200, 1],
    [200, 3],
  ]);
});
