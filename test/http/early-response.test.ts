import { connect } from 'node:net';
import { afterEach, expect, it } from 'vitest';
import type { Listener } from '../../src/http/listen/listener.ts';
import { listenTcp } from '../../src/http/listen/tcp.ts';
import { createRequestHandler } from '../../src/http/request-handler.ts';
import { fixture } from '../support/http/fixture.ts';
import {
  DATA,
  END_HEADERS,
  END_STREAM,
  HEADERS,
  PREFACE,
  RST_STREAM,
  SETTINGS,
  frame,
  frames,
  headerBlock,
} from '../support/http/frames.ts';
import type { Frame } from '../support/http/frames.ts';

let listener: Listener | null = null;
afterEach(() => listener?.stop(0));

/** Frames the server sends on stream 1 within `ms`, for a request that is too large from its first byte on. */
async function answerTo(body: readonly Buffer[], ms: number): Promise<readonly Frame[]> {
  listener = await listenTcp(
    { host: '127.0.0.1', port: 0 },
    { handler: createRequestHandler(fixture({ limits: { body: 1 } }).options) },
  );
  const { address } = listener;
  if (address.kind !== 'tcp') throw new Error('not TCP');
  const socket = connect(address.port, '127.0.0.1');
  const request = {
    ':method': 'POST',
    ':scheme': 'http',
    ':path': '/prpc/GetKey?json',
    ':authority': 'x',
    'content-length': '3',
  };
  socket.write(
    Buffer.concat([PREFACE, frame(SETTINGS, 0, 0), frame(HEADERS, END_HEADERS, 1, headerBlock(request)), ...body]),
  );
  const received: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => received.push(chunk));
  await new Promise((resolve) => setTimeout(resolve, ms));
  socket.destroy();
  return frames(Buffer.concat(received)).filter(({ stream }) => stream === 1);
}

it('an answer before the request was read is whole, and a request that is complete is not reset', async () => {
  const got = await answerTo([frame(DATA, END_STREAM, 1, Buffer.from('{ }'))], 300);
  expect(got.filter(({ flags, type }) => type === DATA && (flags & END_STREAM) !== 0)).toHaveLength(1);
  expect(got.filter(({ type }) => type === RST_STREAM)).toEqual([]);
});

it('an answer before the request has arrived is whole, then the client is told to stop', async () => {
  const got = await answerTo([frame(DATA, 0, 1, Buffer.from('{'))], 500);
  const end = got.findIndex(({ flags, type }) => type === DATA && (flags & END_STREAM) !== 0);
  expect(end).toBeGreaterThanOrEqual(0);
  expect(got.findIndex(({ type }) => type === RST_STREAM)).toBeGreaterThan(end);
});
