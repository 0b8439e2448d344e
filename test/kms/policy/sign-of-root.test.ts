// `test/onboard/first-root.test.ts` has the same decision in a running KMS.
import { afterAll, expect, it } from 'vitest';
import { FilePolicy } from '../../../src/kms/policy/file/file-policy.ts';
import { POLICY_FORMAT } from '../../../src/kms/policy/file/policy-format.ts';
import type { SignOfRoot } from '../../../src/kms/policy/sign-of-root.ts';
import { FILE_CALLS } from '../../../src/kms/policy/webhook/webhook-calls.ts';
import { createWebhookPolicy } from '../../../src/kms/policy/webhook/webhook-policy.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import { assertNoRootYet } from '../../../src/onboard/first-root.ts';
import { MACHINE } from '../../support/chain/machines.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { refusedWith } from '../../support/refused-with.ts';

const server = await startFakeServer();
afterAll(() => server.close());

const HASH = 'ab'.repeat(32);
const ROOTS = { rootEpoch: 0, rootEpochHash: HASH, latestRootEpoch: 0, latestRootEpochHash: HASH };
const EMPTY = { ...FILE_CALLS, roots: null, hasApplications: false };

it('a first root is made only where the policy tells that there is none', async () => {
  const under = (sign: SignOfRoot) => assertNoRootYet('no', async () => sign);
  await expect(under(null)).resolves.toBeUndefined();
  await expect(under('root')).rejects.toEqual(refusedWith('INVALID_ARGUMENT', 'no: the policy has a root'));
  await expect(under('application')).rejects.toEqual(refusedWith('INVALID_ARGUMENT', 'no: the policy has an app'));
  await expect(assertNoRootYet('no', () => Promise.reject(new Error('away')))).rejects.toEqual(
    refusedWith('NOT_READY', 'whether a root exists: away'),
  );
});

it.each<[object, SignOfRoot]>([
  [{}, null],
  [{ rootEpochs: [{ caPubkey: 'aa', k256Pubkey: 'bb' }] }, 'root'],
  [{ apps: { [MACHINE.appId]: {} } }, 'application'],
])('the file %j shows %s', (json, sign) => {
  const { parts } = POLICY_FORMAT.understand(json);
  const problem = new PolicyError('BACKEND_ANSWER_INVALID', 'unusable');
  expect(new FilePolicy({ read: () => parts, problem, sha256: HASH }).signOfRoot()).toBe(sign);
});

function answering(status: number, body: object): void {
  server.respond = (_request, response) => void response.writeHead(status).end(JSON.stringify(body));
}

it.each<[string, 'bootAuth' | 'authorize', status: number, about: object, sign: string | null]>([
  ['is ours and empty', 'authorize', 200, EMPTY, null],
  ['is ours, with a root', 'authorize', 200, { ...EMPTY, roots: ROOTS }, 'root'],
  ['is ours, with an application', 'authorize', 200, { ...EMPTY, hasApplications: true }, 'application'],
  ['is ours, and does not tell', 'authorize', 200, { ...FILE_CALLS, roots: null }, 'BACKEND_ANSWER_INVALID'],
  ['cannot use its file', 'authorize', 200, { ...EMPTY, concerns: ['mistake', 'stale'] }, 'BACKEND_ANSWER_INVALID'],
  ['has another concern', 'authorize', 200, { ...EMPTY, concerns: ['certificate-ending'] }, null],
  ['names no root', 'bootAuth', 200, {}, null],
  ['names a root', 'bootAuth', 200, ROOTS, 'root'],
  ['has the older calls and no description', 'bootAuth', 404, {}, null],
  ['has the older calls and takes no GET', 'bootAuth', 405, {}, null],
  ['has the newer calls and no description', 'authorize', 404, {}, 'BACKEND_UNAVAILABLE'],
  ['is down', 'bootAuth', 503, {}, 'BACKEND_UNAVAILABLE'],
])('a service that %s', async (_, calls, status, about, sign) => {
  answering(status, about);
  const policy = createWebhookPolicy({ url: server.url, version: '1', calls });
  expect(await policy.signOfRoot().catch(({ code }: PolicyError) => code)).toBe(sign);
});

it('a proxy that answers in place of our service shows nothing', async () => {
  answering(200, { ...FILE_CALLS, allowed: { gatewayAppId: '', policyVersion: HASH } });
  const policy = createWebhookPolicy({ url: server.url, version: '1', calls: 'authorize' });
  await policy.authorizeKms(MACHINE, 'kms_bootstrap');
  answering(200, {});
  await expect(policy.signOfRoot()).rejects.toMatchObject({ code: 'BACKEND_ANSWER_INVALID' });
});
