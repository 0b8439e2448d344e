import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect, it, onTestFinished } from 'vitest';
import type { Listener } from '../../src/http/listen/listener.ts';
import { startService } from '../support/bin/service.ts';
import { get, post, raw } from '../support/http/fixture.ts';

const CONNECT = '/dstack.guestagent.v1.GuestAgent';
const JSON_TYPE = 'Content-Type: application/json';

it('an agent with a heap of 256 MiB refuses requests beyond each limit, and goes on serving', async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'heap-cap-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  startService(['simulator'], { cwd, node: ['--max-old-space-size=256'] });
  const path = join(cwd, 'dstack.sock');
  const agent = { address: { kind: 'unix', path } } as Listener;
  const serves = async () => existsSync(path) && (await raw(agent, get('/GetKey?path=a'))).status === 200;
  await expect.poll(serves, { timeout: 50_000 }).toBe(true);

  const nested = `{"x":${'['.repeat(8e6)}`;
  const names = `{"alt_names":[${'"",'.repeat(3e6)}""]}`;
  const fields = `{${Array.from({ length: 400_000 }, (_, at) => `"k${at}":0`).join()}}`;
  const bomb = Buffer.concat(Array(1000).fill(gzipSync(Buffer.alloc(2 ** 20))));
  const cases: [readonly (string | Uint8Array)[], number, string][] = [
    [post('/GetKey', Buffer.alloc(11 * 2 ** 20)), 400, 'too large'],
    [post('/GetKey', nested), 400, 'recursion limit'],
    [post('/GetKey', fields), 400, 'more than 4096 fields'],
    [post('/GetTlsKey', names), 400, 'more than 65536 items'],
    [post('/GetTlsKey', '\x12\x00'.repeat(5e6)), 400, 'more than'],
    [post('/GetKey', '\x53'.repeat(8e6)), 400, 'recursion'],
    [post(`${CONNECT}/GetKey`, nested, JSON_TYPE), 400, 'nested deeper'],
    [post(`${CONNECT}/GetKey`, fields, JSON_TYPE), 400, 'more than 4096 fields'],
    [post(`${CONNECT}/GetKey`, `{"x":[${'{},'.repeat(3e6)}{}]}`, JSON_TYPE), 400, 'keys and values'],
    [post(`${CONNECT}/GetKey`, '\x78\x00'.repeat(5e6), 'Content-Type: application/proto'), 400, 'unknown field'],
    [post(`${CONNECT}/GetKey`, Buffer.alloc(1e7), 'Content-Type: application/grpc-web'), 200, 'grpc-status: 12'],
    [post(`${CONNECT}/GetKey`, bomb, JSON_TYPE, 'Content-Encoding: gzip'), 429, 'too large'],
    [[get(`/GetKey?${'&'.repeat(5000)}`)], 400, 'more than 4096 fields'],
  ];
  for (const [request, status, text] of cases)
    expect.soft(await raw(agent, ...request)).toMatchObject({ status, body: expect.stringContaining(text) });
  expect(await serves()).toBe(true);
});
