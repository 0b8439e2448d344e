import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { peerText } from '../../../src/http/caller/caller.ts';
import { readSubnet } from '../../../src/lib/encoding/subnet.ts';
import type { ListenLimits } from '../../../src/http/listen/listener.ts';
import { parseProxyHeader } from '../../../src/http/listen/proxy-header.ts';
import { nodeResponse } from '../../../src/http/connection.ts';
import { listenTcp } from '../../../src/http/listen/tcp.ts';

const v1 = (line: string): Buffer => Buffer.from(`PROXY ${line}\r\n`);
const v2 = (hex: string): Buffer => Buffer.from(`0d0a0d0a000d0a515549540a${hex.replaceAll(' ', '')}`, 'hex');
const HEADER = v1('TCP4 192.0.2.1 192.0.2.2 80 443');
const GET = Buffer.from('GET / HTTP/1.0\r\n\r\n');

it.each([
  [HEADER, '192.0.2.1'],
  [v1('TCP6 2001:DB8:0::1 ::1 80 443'), '2001:db8::1'],
  [v1('TCP6 ::ffff:c000:201 ::1 80 443'), '192.0.2.1'],
  [v1('UNKNOWN anything'), null],
  [v2('21 11 000c c0000201 c0000202 0050 01bb'), '192.0.2.1'],
  [v2('21 11 0010 c0000201 c0000202 0050 01bb 04000100'), '192.0.2.1'],
  [v2(`21 21 0024 20010db8${'0'.repeat(23)}1 ${'0'.repeat(32)} 0050 01bb`), '2001:db8::1'],
  [v2('20 00 0000'), null],
  [v2('21 00 0000'), null],
])('reads header %#, waits for all of it, and survives any changed byte', (header, address) => {
  const client = address === null ? null : { kind: 'tcp', address, port: 80 };
  expect(parseProxyHeader(Buffer.concat([header, GET]))).toEqual({ length: header.length, client });
  for (const at of header.keys()) {
    expect(parseProxyHeader(header.subarray(0, at))).toBe('incomplete');
    expect(() => {
      for (let byte = 0; byte < 256; byte++) parseProxyHeader(Buffer.from(header).fill(byte, at, at + 1));
    }).not.toThrow();
  }
});

it.each([
  GET,
  v1('TCP4 ::1 ::1 1 1'),
  v1('TCP4 192.0.2.1 192.0.2.2 65536 1'),
  v1(`UNKNOWN ${'x'.repeat(100)}`),
  v2('22 11 0000'),
  v2('21 41 0000'),
  v2('21 11 0004 c0000201'),
  v2('21 11 ffff'),
])('refuses header %#', (header) => expect(parseProxyHeader(header)).toBe('invalid'));

async function serve(trusted: readonly string[], limits: Partial<ListenLimits> = {}) {
  const warnings: string[] = [];
  const { address, stop } = await listenTcp(
    { host: '127.0.0.1', port: 0 },
    {
      handler: (_, response, { peer, peerKey }) => void nodeResponse(response).end(`${peerKey} ${peerText(peer)}`),
      trustedProxies: trusted.map(readSubnet),
      log: { warn: (_, text) => void warnings.push(text) },
      limits,
    },
  );
  onTestFinished(() => stop(0));
  const open = (): Socket => connect(address.kind === 'tcp' ? address.port : 0, '127.0.0.1').on('error', () => null);
  const send = async (...parts: Buffer[]): Promise<string> => {
    let text = '';
    const socket = open().on('data', (chunk) => (text += chunk.toString()));
    const closed = new Promise((resolve) => socket.once('close', resolve));
    for (const part of parts) {
      socket.write(part);
      await sleep(20);
    }
    await closed;
    return text.split('\r\n').at(-1) ?? '';
  };
  return { open, send, warnings };
}

it('takes the address from a trusted proxy, however the bytes arrive', async () => {
  const { send } = await serve(['127.0.0.0/8']);
  expect(await send(Buffer.concat([HEADER, GET]))).toBe('192.0.2.1 tcp:192.0.2.1:80');
  expect(await send(HEADER.subarray(0, 3), HEADER.subarray(3), GET)).toBe('192.0.2.1 tcp:192.0.2.1:80');
  expect(await send(v2('20 00 0000'), GET)).toMatch(/^127\.0\.0\.1 /);
});

it('demands exactly one header of a trusted proxy, and warns once', async () => {
  const { send, warnings } = await serve(['127.0.0.1']);
  expect([await send(GET), await send(HEADER, HEADER, GET)]).toEqual(['', '']);
  expect(warnings).toEqual([expect.stringContaining('no valid PROXY protocol header')]);
});

it.each([[[]], [['127.0.0.2']]])('serves other clients directly, and refuses their headers: %j', async (trusted) => {
  const { send, warnings } = await serve(trusted);
  expect(await send(GET)).toMatch(/^127\.0\.0\.1 /);
  expect(await send(HEADER, GET)).toBe('');
  expect(warnings).toEqual([expect.stringContaining('unexpected PROXY protocol header')]);
});

it('closes a connection whose header does not end', async () => {
  const socket = (await serve(['127.0.0.1'], { headersTimeout: 100 })).open().resume();
  socket.write('PROXY TCP4');
  await once(socket, 'close');
  expect(socket.bytesRead).toBe(0);
});
