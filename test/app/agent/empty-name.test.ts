import { expect, it, vi } from 'vitest';
import { createIfDeclared } from '../../../src/guest-agent/declared-keys.ts';
import { loggingEmptyNames } from '../../../src/guest-agent/empty-name.ts';
import { type Log, SILENT } from '../../../src/lib/log/log.ts';
import { call, startAgent } from '../../support/running-agent.ts';

const V1 = { algorithm: 'ed25519' };

it.each([
  ['GuestAgent.GetKey', 'dstackSock', '/GetKey', {}],
  ['GuestAgent.GetKey', 'dstackSock', '/v0/GetKey', {}],
  ['DstackGuest.GetKey', 'dstackSock', '/v1/GetKey', V1],
  ['Tappd.DeriveKey', 'tappdSock', '/prpc/DeriveKey', {}],
  ['Tappd.DeriveK256Key', 'tappdSock', '/prpc/DeriveK256Key', {}],
] as const)('logs the first %s without a name, on %s at %s', async (method, socket, path, body) => {
  const warn = vi.fn<Log['warn']>();
  const { directory } = await startAgent({}, {}, { log: { ...SILENT, warn } });
  const statusOf = async (request: object): Promise<number> =>
    (await call(directory[socket], `http://localhost${path}`, request)).status;
  warn.mockClear();
  expect(await statusOf({ ...body, [body === V1 ? 'domain' : 'path']: 'named' })).toBe(200);
  // Neither a random key nor a refusal is the shared key.
  if (method === 'Tappd.DeriveKey') expect(await statusOf({ random_seed: true })).toBe(200);
  else expect(await statusOf({ algorithm: 'unknown' })).toBe(400);
  const logged = () => warn.mock.calls.filter(([, message]) => message.includes('empty name')).map(([one]) => one);
  expect(logged()).toEqual([]);
  expect([await statusOf(body), await statusOf(body)]).toEqual([200, 200]);
  expect(logged()).toEqual([{ code: 'DSTACK_MISSING_VALUE', method }]);
});

it.each([
  ['dstackSock', 'dstack.guestagent.v1.GuestAgent/GetKey', 'path', {}],
  ['dstackSock', 'dstack.guest.v1.DstackGuest/GetKey', 'domain', V1],
  ['tappdSock', 'dstack.guestagent.v1.Tappd/DeriveKey', 'path', {}],
  ['tappdSock', 'dstack.guestagent.v1.Tappd/DeriveK256Key', 'path', {}],
] as const)('gives a generated client on %s no key from %s without a %s', async (socket, method, field, body) => {
  const { directory } = await startAgent();
  const ask = (request: object) => call(directory[socket], `http://localhost/${method}`, request);
  for (const request of [body, { ...body, [field]: '' }])
    expect((await ask(request)).json).toMatchObject({
      code: 'invalid_argument',
      message: expect.stringContaining(`${field} is missing or empty`),
    });
  expect((await ask({ ...body, [field]: 'named' })).status).toBe(200);
});

it('logs no call that is refused because the empty name is not declared', async () => {
  const warn = vi.fn<Log['warn']>();
  const giveKey = loggingEmptyNames(
    createIfDeclared(['a'], async () => ['a']),
    { warn },
  );
  await expect(giveKey('GuestAgent.GetKey', '', 'key')).rejects.toMatchObject({ code: 'KEY_NOT_FOUND' });
  expect(warn).not.toHaveBeenCalled();
});

it('gives the key although the log fails', async () => {
  const warn = vi.fn<Log['warn']>(() => {
    throw new Error('full');
  });
  const giveKey = loggingEmptyNames(async (_name, key) => key, { warn });
  expect(await giveKey('GuestAgent.GetKey', '', 'key')).toBe('key');
  expect(await giveKey('DstackGuest.GetKey', '', 'key')).toBe('key');
  expect(warn).toHaveBeenCalledTimes(2);
});
