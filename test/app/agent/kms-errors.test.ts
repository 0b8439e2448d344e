import { existsSync, rmSync } from 'node:fs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { FOUR_ERRORS } from '../../support/four-errors.ts';
import { type FleetMember, IdentityFleet } from '../../support/identity-fleet.ts';
import { call } from '../../support/running-agent.ts';
import { sameInAll } from '../../support/three-protocols.ts';

const ENFORCED = { declaredKeys: ['notes'], enforceDeclaredKeys: true };
const KEY = { key: expect.stringMatching(/^[0-9a-f]{64}$/) };
const NOT_FOUND = { code: 'KEY_NOT_FOUND', kms_code: 'KEY_NOT_FOUND' };

async function startFleet() {
  const fleet = new IdentityFleet();
  onTestFinished(() => fleet.stop());
  await fleet.start(3600);
  return fleet;
}

const post = async (socket: string, path: string, body: object) =>
  (await call(socket, `http://localhost${path}`, body)).json;
const getKey = ({ dstackSock }: FleetMember, name: string) => post(dstackSock, '/GetKey', { path: name });

it.each(FOUR_ERRORS)('$kmsCode reaches the application in every protocol', async ({ kmsCode, code, rules }) => {
  const { dstackSock } = await (await startFleet()).add('web', rules);
  const endpoint = { url: 'http://localhost', socketPath: dstackSock };
  expect(await sameInAll(endpoint, GuestAgent.method.getKey, { path: 'ntoes' })).toMatchObject({
    code,
    kms_code: kmsCode,
  });
});

it('names the refusal although the first KMS is away, and on plain URLs', async () => {
  const web = await (await startFleet()).add('web', { composeHashes: [] }, { firstUrls: ['https://localhost:1'] });
  const refused = { code: 'NOT_READY', kms_code: 'MEASUREMENT_NOT_FOUND' };
  expect(await getKey(web, 'a')).toMatchObject(refused);
  expect((await call(web.dstackSock, 'http://localhost/GetQuote')).json).toMatchObject(refused);
});

it('has no code of a KMS while none answers', async () => {
  const fleet = await startFleet();
  await fleet.stopKms();
  expect(await getKey(await fleet.add('web'), 'a')).toEqual({ error: expect.any(String), code: 'NOT_READY' });
});

it.each([{ declaredKeys: ['notes'] }, { ...ENFORCED, enforceDeclaredKeys: false }, { enforceDeclaredKeys: true }])(
  'serves every name under %j',
  async (rules) => {
    expect(await getKey(await (await startFleet()).add('web', rules), 'ntoes')).toMatchObject(KEY);
  },
);

it('refuses an undeclared name in every call that takes one, and in no other', async () => {
  const { dstackSock, tappdSock, keysSock } = await (await startFleet()).add('web', ENFORCED);
  for (const [socket, path, field, rest] of [
    [dstackSock, '/GetKey', 'path', {}],
    [dstackSock, '/GetKey', 'path', { root_epoch: 0, app_epoch: 0 }],
    [dstackSock, '/v0/GetKey', 'path', {}],
    [dstackSock, '/v1/GetKey', 'domain', { algorithm: 'ed25519' }],
    [keysSock, '/GetKey', 'path', {}],
    [tappdSock, '/prpc/Tappd.DeriveK256Key', 'path', {}],
    [tappdSock, '/prpc/Tappd.DeriveKey', 'path', {}],
  ] as const) {
    expect(await post(socket, path, { [field]: 'notes', ...rest }), path).not.toHaveProperty('error');
    for (const name of ['ntoes', ''])
      expect(await post(socket, path, { [field]: name, ...rest }), path).toMatchObject(NOT_FOUND);
  }
  expect(await post(dstackSock, '/Sign', { algorithm: 'ed25519', data: '00' })).toHaveProperty('signature');
  expect(await post(tappdSock, '/prpc/Tappd.DeriveKey', { random_seed: true })).toHaveProperty('key');
});

it('takes an empty list for no name', async () => {
  const web = await (await startFleet()).add('web', { ...ENFORCED, declaredKeys: [] });
  expect(await getKey(web, 'notes')).toMatchObject(NOT_FOUND);
});

it('serves a name that the operator adds, and all once the rule is off, without a restart', async () => {
  const fleet = await startFleet();
  const web = await fleet.add('web', ENFORCED);
  fleet.allow(web.app, { ...ENFORCED, declaredKeys: ['notes', 'mail'] });
  expect(await getKey(web, 'mail')).toMatchObject(KEY);
  expect(await getKey(web, 'old')).toMatchObject(NOT_FOUND);
  fleet.allow(web.app, { declaredKeys: ['notes'] });
  await vi.waitFor(async () => expect(await getKey(web, 'old')).toMatchObject(KEY), { timeout: 20_000, interval: 500 });
});

it('knows the names after a restart from its keys file, and needs no KMS for them', async () => {
  const fleet = await startFleet();
  const web = await fleet.add('web', ENFORCED, { writesKeys: true });
  await fleet.stopKms();
  await web.restart();
  expect(await getKey(web, 'notes')).toMatchObject(KEY);
  expect(await getKey(web, 'ntoes')).toEqual({ error: expect.stringContaining('not declared'), code: 'NOT_READY' });
});

it.each([{ ...ENFORCED, declaredKeys: ['notes', 'mail'] }, {}])('keeps %j in its keys file too', async (rules) => {
  const fleet = await startFleet();
  const web = await fleet.add('web', ENFORCED, { writesKeys: true });
  fleet.allow(web.app, rules);
  const key = await getKey(web, 'mail');
  expect(key).toMatchObject(KEY);
  await fleet.stopKms();
  await web.restart();
  expect(await getKey(web, 'mail')).toEqual(key);
});

it('brings no deleted keys file back', async () => {
  const web = await (await startFleet()).add('web', ENFORCED, { writesKeys: true });
  rmSync(web.keysFile);
  expect(await getKey(web, 'ntoes')).toMatchObject(NOT_FOUND);
  expect(existsSync(web.keysFile)).toBe(false);
});

it('serves a removed name until the restart, whatever else is asked for', async () => {
  const fleet = await startFleet();
  const web = await fleet.add('web', ENFORCED);
  fleet.allow(web.app, { ...ENFORCED, declaredKeys: [] });
  expect(await getKey(web, 'ntoes')).toMatchObject(NOT_FOUND);
  expect(await getKey(web, 'notes')).toMatchObject(KEY);
  await web.restart();
  expect(await getKey(web, 'notes')).toMatchObject(NOT_FOUND);
});

it('takes more enforced names than a policy service can send for a mistake in the entry', async () => {
  const declaredKeys = Array.from({ length: 100 }, (_, index) => `${index}`.padEnd(200, 'x'));
  const web = await (await startFleet()).add('web', { ...ENFORCED, declaredKeys });
  expect(await getKey(web, 'a')).toMatchObject({
    error: expect.stringContaining('malformed enforceDeclaredKeys'),
    kms_code: 'INTERNAL_ERROR',
  });
});
