import type { IncomingMessage } from 'node:http';
import { connect } from 'node:http2';
import { createConnection } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { FLAG, FRAME, frame, frameBytes, PREFACE } from '../../../fuzz/wire/frames.ts';
import { field } from '../../../fuzz/wire/hpack.ts';
import type { RequestHandler } from '../../../src/http/connection.ts';
import type { Listener } from '../../../src/http/listen/listener.ts';
import { listenUnix } from '../../../src/http/listen/unix.ts';
import { get, GET_KEY_PATH, handlerOf, KEY, RawClient, socketPath } from '../../support/http/fixture.ts';

/** One peer may send 512 small pieces in a second, and no second passes. */
async function listen(handler = handlerOf(), limits = {}, warn = vi.fn()) {
  vi.spyOn(performance, 'now').mockReturnValue(0);
  const options = { handler, peerCredentials: null, log: { warn }, limits: { smallPiecesPerSecond: 2048, ...limits } };
  const listener = await listenUnix({ path: socketPath() }, options);
  onTestFinished(() => listener.stop(0));
  return listener;
}

const client = async (handler?: RequestHandler) => new RawClient(await listen(handler));

/** Every beginning of this body is a valid request too. */
const pieces = (count: number, size: number): string[] => ['{"name":"a"}', ...Array(count).fill(' '.repeat(size))];
const head = (path: string): string =>
  `POST ${path} HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n`;
const chunks = (body: string[]): string[] => [...body, ''].map((one) => `${one.length.toString(16)}\r\n${one}\r\n`);

/** Lets the server read each chunk alone, because Node joins those of one read. */
async function sendChunks(sender: RawClient, body: string[]): Promise<RawClient> {
  for (const chunk of chunks(body)) {
    await new Promise((resolve) => sender.socket.write(chunk, resolve));
    await nextTurn();
  }
  return sender;
}

function http2(body: string[], streams = 1): Buffer {
  const headers = { ':method': 'POST', ':scheme': 'http', ':authority': 'a', ':path': GET_KEY_PATH };
  const block = Object.entries({ ...headers, 'content-type': 'application/json' }).map(([name, value]) =>
    field(name, value),
  );
  const frames = [
    frame(FRAME.settings, 0, 0, Buffer.alloc(0)),
    ...Array.from({ length: streams }, (_, at) =>
      frame(FRAME.headers, FLAG.endHeaders, 2 * at + 1, Buffer.concat(block)),
    ),
    ...body.map((one) => frame(FRAME.data, 0, 1, Buffer.from(one))),
    frame(FRAME.data, FLAG.endStream, 1, Buffer.alloc(0)),
  ];
  return Buffer.concat([PREFACE, ...frames.map((one) => frameBytes(one))]);
}

/** The preface and the empty SETTINGS. */
const OPENING = PREFACE.length + 9;
const PROTOCOLS: [string, (sender: RawClient, body: string[]) => Promise<RawClient>][] = [
  ['HTTP/1.1', (sender, body) => sendChunks(sender.send(head(GET_KEY_PATH)), body)],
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

it.each(PROTOCOLS)('%s serves a short body byte by byte, and a long one in pieces of 256 bytes', async (_, request) => {
  for (const body of [pieces(500, 1), pieces(250, 256)])
    expect(await (await request(await client(), body)).until(hasKey)).toSatisfy(hasKey);
});

it.each(PROTOCOLS)('%s drops a client with more tiny pieces, and acts on no part of its body', async (_, request) => {
  const getKey = vi.fn(() => KEY);
  const sender = await request(await client(handlerOf({}, getKey)), pieces(600, 1));
  expect(await sender.until(hasKey)).not.toSatisfy(hasKey);
  expect(getKey).not.toHaveBeenCalled();
});

it('tiny chunks of HTTP/1.1 that arrive together are one piece', async () => {
  const seen: number[] = [];
  const sender = await client((request, response) => {
    (request as IncomingMessage).on('data', ({ length }) => seen.push(length)).on('end', () => response.destroy());
  });
  await sender.send(head('/') + chunks(pieces(600, 1)).join('')).untilClosed();
  expect(seen).toEqual([612]);
});

it.each(PROTOCOLS)('%s drops a client with tiny pieces while nobody reads', async (_, request) => {
  const sender = await request(await client(() => undefined), pieces(600, 1));
  await expect.poll(() => sender.closed, { timeout: 5_000 }).toBe(true);
});

it.each([
  [1, 1],
  [1024, 2],
])('after an early answer, pieces of %i bytes leave the connection %i answers', async (size, count) => {
  const sender = (await client()).send(head('/missing'));
  await sender.answers(1);
  await sendChunks(sender, pieces(600, size));
  expect(await sender.send(get('/missing')).answers(2)).toHaveLength(count);
});

it.each(PROTOCOLS)('%s counts the pieces of a peer together, for one second', async (_, request) => {
  const warn = vi.fn();
  const listener = await listen(handlerOf(), {}, warn);
  const isServed = async (count: number) =>
    hasKey(await (await request(new RawClient(listener), pieces(count, 1))).until(hasKey));
  expect([await isServed(400), await isServed(400), await isServed(15)]).toEqual([true, false, true]);
  expect(warn.mock.calls).toEqual([[expect.anything(), expect.stringContaining('too many small pieces')]]);
  vi.mocked(performance.now).mockReturnValue(1_000);
  expect(await isServed(400)).toBe(true);
});

/** Sends bodies of 30 kB on one connection, and reads no answer. */
async function upload(listener: Listener, count: number) {
  const session = connect('http://a', {
    createConnection: () => createConnection(listener.address as { path: string }),
    settings: { initialWindowSize: 0 },
  });
  onTestFinished(() => session.destroy());
  const dropped = new Promise((resolve) => session.on('error', () => undefined).once('close', () => resolve(false)));
  const sendAll = async () => {
    for (let at = 0; at < count; at++) {
      const stream = session.request({ ':method': 'POST', ':path': '/missing' }).on('error', () => undefined);
      await new Promise((resolve) => stream.write(Buffer.alloc(30_000), resolve));
    }
    return new Promise((resolve) => session.ping((error) => resolve(!error)));
  };
  return { session, isKept: await Promise.race([dropped, sendAll().catch(() => false)]) };
}

it.each([{ unreadBytes: 4 * 200_000 }, { openStreams: 4 * 6 }])(
  'waiting requests share %j, beside some room for each connection',
  async (limits) => {
    let open = 0;
    const handler: RequestHandler = (_, response) => (open++, response.once('close', () => open--));
    const listener = await listen(handler, limits);
    const first = await upload(listener, 10);
    const [second, modest] = [await upload(listener, 10), await upload(listener, 4)];
    expect([first, second, modest].map(({ isKept }) => isKept)).toEqual([true, false, true]);
    first.session.destroy();
    await expect.poll(() => open, { timeout: 10_000 }).toBe(4);
    expect((await upload(listener, 10)).isKept).toBe(true);
  },
);

it('a body is discarded as soon as its answer begins, though the client takes none', async () => {
  expect((await upload(await listen(handlerOf(), { unreadBytes: 4 }), 20)).isKept).toBe(true);
});

it('a refused stream counts until Node has freed it', async () => {
  const handler = vi.fn((_, response) => response.destroy());
  const [sender, bytes] = [new RawClient(await listen(handler, { openStreams: 4 * 6 })), http2([], 50)];
  await sender.send(bytes.subarray(0, OPENING)).until((text) => text !== '');
  await sender.send(bytes.subarray(OPENING)).untilClosed();
  expect(handler).toHaveBeenCalledTimes(10);
});

it('serves HTTP/2 clients that begin at one moment, 32 in each turn', async () => {
  let [inThisTurn, most, all] = [0, 0, 0];
  const listener = await listen((request, response) => {
    if (request.method === 'GET') return void response.destroy();
    if (inThisTurn++ === 0) setImmediate(() => (inThisTurn = 0));
    [most, all] = [Math.max(most, inThisTurn), all + 1];
  });
  const senders = Array.from({ length: 100 }, () => new RawClient(listener));
  // This one is accepted after all of them.
  await new RawClient(listener).send(get('/')).untilClosed();
  for (const sender of senders) sender.send(http2([]));
  await expect.poll(() => all, { timeout: 10_000 }).toBe(100);
  expect(most).toBe(32);
});
