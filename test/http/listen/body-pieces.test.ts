import { expect, it, onTestFinished, vi } from 'vitest';
import { FLAG, FRAME, frame, frameBytes, PREFACE } from '../../../fuzz/wire/frames.js';
import { field } from '../../../fuzz/wire/hpack.js';
import { listenUnix } from '../../../src/http/listen/unix.js';
import { get, GET_KEY_PATH, handlerOf, KEY, RawClient, socketPath } from '../../support/http/fixture.js';

async function client(handler = handlerOf()): Promise<RawClient> {
  const listener = await listenUnix({ path: socketPath() }, { handler, peerCredentials: null });
  onTestFinished(() => listener.stop(0));
  return new RawClient(listener);
}

/** Every beginning of this body is a valid request too. */
const pieces = (count: number, size: number): string[] => ['{"name":"a"}', ...Array(count).fill(' '.repeat(size))];
const head = (path: string): string =>
  `POST ${path} HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n`;
const chunked = (body: string[]): string =>
  [...body, ''].map((one) => `${one.length.toString(16)}\r\n${one}\r\n`).join('');

function http2(body: string[]): Buffer {
  const headers = { ':method': 'POST', ':scheme': 'http', ':authority': 'a', ':path': GET_KEY_PATH };
  const block = Object.entries({ ...headers, 'content-type': 'application/json' }).map(([name, value]) =>
    field(name, value),
  );
  const frames = [
    frame(FRAME.settings, 0, 0, Buffer.alloc(0)),
    frame(FRAME.headers, FLAG.endHeaders, 1, Buffer.concat(block)),
    ...body.map((one) => frame(FRAME.data, 0, 1, Buffer.from(one))),
    frame(FRAME.data, FLAG.endStream, 1, Buffer.alloc(0)),
  ];
  return Buffer.concat([PREFACE, ...frames.map((one) => frameBytes(one))]);
}

/** The preface and the empty SETTINGS. */
const OPENING = PREFACE.length + 9;
const PROTOCOLS: [string, (sender: RawClient, body: string[]) => Promise<RawClient>][] = [
  ['HTTP/1.1', async (sender, body) => sender.send(head(GET_KEY_PATH) + chunked(body))],
  ['HTTP/2 in one write', async (sender, body) => sender.send(http2(body))],
  [
    'HTTP/2 on an open connection',
    async (sender, body) => {
      await sender.send(http2(body).subarray(0, OPENING)).until((text) => text !== '');
      return sender.send(http2(body).subarray(OPENING));
    },
  ],
];
const hasKey = (text: string): boolean => text.includes(KEY.toString('base64'));

it.each(PROTOCOLS)('%s serves a short body byte by byte, and a long one in pieces of 64 bytes', async (_, request) => {
  for (const body of [pieces(500, 1), pieces(1000, 64)])
    expect(await (await request(await client(), body)).until(hasKey)).toSatisfy(hasKey);
});

it.each(PROTOCOLS)('%s drops a client with more tiny pieces, and acts on no part of its body', async (_, request) => {
  const getKey = vi.fn(() => KEY);
  const sender = await request(await client(handlerOf({}, getKey)), pieces(600, 1));
  expect(await sender.until(hasKey)).not.toSatisfy(hasKey);
  expect(getKey).not.toHaveBeenCalled();
});

it.each(PROTOCOLS)('%s does so while nobody reads', async (_, request) => {
  const sender = await request(await client(() => undefined), pieces(600, 1));
  await expect.poll(() => sender.closed, { timeout: 5_000 }).toBe(true);
});

it.each([
  [1, 1],
  [1024, 2],
])('after an early answer, pieces of %i bytes leave the connection %i answers', async (size, count) => {
  const sender = (await client()).send(head('/missing'));
  await sender.answers(1);
  expect(await sender.send(chunked(pieces(600, size)), get('/missing')).answers(2)).toHaveLength(count);
});
