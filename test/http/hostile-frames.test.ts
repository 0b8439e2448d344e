import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Listener } from '../../src/http/listen/listener.ts';
import { listenTcp } from '../../src/http/listen/tcp.ts';
import { listenUnix } from '../../src/http/listen/unix.ts';
import { GET_KEY_PATH, RawClient, get, handlerOf, raw, socketPath } from '../support/http/fixture.ts';
import {
  ALTSVC,
  DATA,
  END_HEADERS,
  END_STREAM,
  GOAWAY,
  HEADERS,
  ORIGIN,
  PREFACE,
  PRIORITY,
  PUSH_PROMISE,
  RST_STREAM,
  SETTINGS,
  frame,
  headerBlock,
} from '../support/http/frames.ts';

const LISTENERS: readonly (readonly [string, () => Promise<Listener>])[] = [
  ['tcp', () => listenTcp({ host: '127.0.0.1', port: 0 }, { handler: handlerOf() })],
  ['unix', () => listenUnix({ path: socketPath() }, { handler: handlerOf(), peerCredentials: null })],
];

/** Uncaught errors; in a process of its own, each would have ended it. */
const uncaught: unknown[] = [];
const remember = (error: unknown): void => void uncaught.push(error);
beforeEach(() => process.on('uncaughtException', remember));
afterEach(() => {
  process.off('uncaughtException', remember);
  uncaught.length = 0;
});

const CANCEL = Buffer.from([0, 0, 0, 8]);

function request(fields: Readonly<Record<string, string>>, stream = 1): Buffer {
  const block = headerBlock({
    ':method': 'POST',
    ':scheme': 'http',
    ':path': '/prpc/GetKey?json',
    ':authority': 'x',
    ...fields,
  });
  return frame(HEADERS, END_HEADERS, stream, block);
}

const http2 = (...parts: readonly Buffer[]): Buffer => Buffer.concat([PREFACE, frame(SETTINGS, 0, 0), ...parts]);
const reset = frame(RST_STREAM, 0, 1, CANCEL);
const goAway = frame(GOAWAY, 0, 0, Buffer.alloc(8));

/** Each entry is sent in one packet, so that the server has read all of it before it answers. */
const PACKETS: readonly (readonly [string, string | Buffer])[] = [
  ['expect: 100-continue, then RST_STREAM', http2(request({ expect: '100-continue' }), reset)],
  ['expect: 100-continue, then GOAWAY', http2(request({ expect: '100-continue' }), goAway)],
  [
    'expect: 100-continue, then a protocol error',
    http2(request({ expect: '100-continue' }), frame(DATA, 0, 0, Buffer.from('{}'))),
  ],
  ['another expectation, then RST_STREAM', http2(request({ expect: 'tea' }), reset)],
  [
    'CONNECT, then RST_STREAM',
    http2(frame(HEADERS, END_HEADERS, 1, headerBlock({ ':method': 'CONNECT', ':authority': 'x' })), reset),
  ],
  ['a request, then RST_STREAM', http2(request({}), frame(DATA, END_STREAM, 1, Buffer.from('{}')), reset)],
  ['HEAD, then RST_STREAM', http2(request({ ':method': 'HEAD', ':path': '/health' }), reset)],
  [
    'a gRPC request, then RST_STREAM',
    http2(request({ ':path': GET_KEY_PATH, 'content-type': 'application/grpc' }), reset),
  ],
  [
    'trailers, then RST_STREAM',
    http2(request({}), frame(HEADERS, END_HEADERS | END_STREAM, 1, headerBlock({ a: 'b' })), reset),
  ],
  ['trailers that do not end the request', http2(request({}), frame(HEADERS, END_HEADERS, 1, headerBlock({ a: 'b' })))],
  ['a response instead of a request', http2(frame(HEADERS, END_HEADERS, 1, headerBlock({ ':status': '100' })))],
  [
    'frames only servers send',
    http2(
      frame(ALTSVC, 0, 0, Buffer.alloc(4)),
      frame(ORIGIN, 0, 0, Buffer.alloc(2)),
      frame(PUSH_PROMISE, END_HEADERS, 1, Buffer.alloc(4)),
    ),
  ],
  ['a stream that depends on itself', http2(request({}), frame(PRIORITY, 0, 1, Buffer.from([0, 0, 0, 1, 0])))],
  [
    'expect: 100-continue over HTTP/1.1, and half a request more',
    'POST /prpc/GetKey HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n{}GET /he',
  ],
  ['another expectation over HTTP/1.1', 'POST /prpc/GetKey HTTP/1.1\r\nExpect: tea\r\nContent-Length: 2\r\n\r\n'],
  ['CONNECT over HTTP/1.1', 'CONNECT x:1 HTTP/1.1\r\nHost: x\r\n\r\nabc'],
  [
    'Upgrade to HTTP/2',
    'GET /health HTTP/1.1\r\nHost: x\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAAA\r\n\r\n',
  ],
];

describe.each(LISTENERS)('a stranger on a %s listener', (_, listen) => {
  it.each(PACKETS)('does not end the process with %s', async (_name, packet) => {
    const listener = await listen();
    const stranger = new RawClient(listener).send(packet);
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect((await raw(listener, get('/health'))).status).toBe(200);
    if (listener.address.kind === 'tcp') stranger.socket.resetAndDestroy();
    else stranger.socket.destroy();
    expect((await raw(listener, get('/health'))).status).toBe(200);
    expect(uncaught).toEqual([]);
    await listener.stop(0);
  });

  it('does not end the process by leaving before the second of two requests is answered', async () => {
    const listener = await listen();
    for (const path of ['/grpc.health.v1.Health/Watch', GET_KEY_PATH, '/prpc/GetKey', '/nothing']) {
      const whole = `POST ${path} HTTP/1.1\r\nhost: a\r\n\r\n`;
      const unfinished = `POST ${path} HTTP/1.1\r\nhost: a\r\ncontent-length: 9\r\n\r\n`;
      for (const last of [whole, unfinished]) {
        const stranger = new RawClient(listener);
        await new Promise((resolve) => stranger.socket.write(whole + last, resolve));
        stranger.socket.destroy();
        await stranger.untilClosed();
      }
    }
    expect((await raw(listener, get('/health'))).status).toBe(200);
    expect(uncaught).toEqual([]);
    await listener.stop(0);
  });
});
