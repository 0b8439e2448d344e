import { existsSync, linkSync, rmSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect, it } from 'vitest';
import { call, startAgent } from '../../support/running-agent.ts';

const keyAt = async (socket: string) => (await call(socket, 'http://localhost/GetKey', { path: 'a' })).json['key'];

it('makes a deleted socket again, and goes on serving those who have the old file', async () => {
  const { directory, app } = await startAgent();
  const [socket, mounted] = [directory.dstackSock, `${directory.dstackSock}.mounted`];
  const [key, { mode }] = [await keyAt(socket), statSync(socket)];
  linkSync(socket, mounted);
  rmSync(socket);
  await expect.poll(() => existsSync(socket), { timeout: 20_000 }).toBe(true);
  expect([await keyAt(socket), await keyAt(mounted), statSync(socket).mode]).toEqual([key, key, mode]);
  await app.stop(0);
  expect(existsSync(socket)).toBe(false);
  await expect(keyAt(mounted)).rejects.toThrow('ECONNREFUSED');
});

it('ends if the folder of its socket is gone', async () => {
  const { directory, app } = await startAgent();
  rmSync(dirname(directory.dstackSock), { recursive: true });
  await expect(app.ended).rejects.toThrow(/the socket \w+ is gone/);
});
