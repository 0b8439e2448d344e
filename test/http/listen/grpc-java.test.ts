// The real grpc-java runs in test/interop/spiffe.
import { EventEmitter, once } from 'node:events';
import { connect, type Settings } from 'node:http2';
import { createConnection } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { FLAG, FRAME, type Frame, frame, frameBytes, parseFrames, PREFACE } from '../../../fuzz/wire/frames.ts';
import { field, hpackInteger } from '../../../fuzz/wire/hpack.ts';
import { isGrpcJava } from '../../../src/http/listen/grpc-java.ts';
import type { Listener, ListenLimits } from '../../../src/http/listen/listener.ts';
import { listenTcp } from '../../../src/http/listen/tcp.ts';
import { listenUnix } from '../../../src/http/listen/unix.ts';
import { GET_KEY_PATH, handlerOf, KEY, placeOf, RawClient, socketPath } from '../../support/http/fixture.ts';

const settings = (hex: string): Frame => frame(FRAME.settings, 0, 0, Buffer.from(hex.replaceAll(' ', ''), 'hex'));
const JAVA = settings('0002 00000000 0003 00000000 0004 00100000 0006 00002000');
const bytesOf = (...frames: Frame[]): Buffer => Buffer.concat([PREFACE, ...frames.map((each) => frameBytes(each))]);

async function serve(handler = handlerOf(), limits: Partial<ListenLimits> = {}): Promise<Listener> {
  const listener = await listenUnix({ path: socketPath() }, { handler, limits, peerCredentials: null });
  onTestFinished(() => listener.stop(0));
  return listener;
}

/** Node's client, which codes with Huffman, and by default begins like grpc-java. */
function client(listener: Listener, first: Settings = { maxConcurrentStreams: 0 }) {
  const createSocket = () => createConnection(placeOf(listener));
  const session = connect('http://localhost', { createConnection: createSocket, settings: first });
  session.on('error', () => undefined);
  onTestFinished(() => session.destroy());
  const open = (headers: object = {}) =>
    session.request({
      ':method': 'POST',
      ':path': GET_KEY_PATH,
      ':authority': '/run/spiffe/agent.sock',
      'content-type': 'application/grpc',
      ...headers,
    });
  const status = async (headers: object = {}): Promise<unknown> =>
    (await once(open(headers).end(Buffer.alloc(5)).resume(), 'trailers'))[0]['grpc-status'];
  return { session, open, status };
}

function block(path: string, form: number): Buffer {
  const authority = Buffer.from(path);
  return Buffer.concat([
    Uint8Array.from([form, ...hpackInteger(authority.length, 7, 0)]),
    authority,
    field(':path', GET_KEY_PATH),
    field(':method', 'POST'),
    field(':scheme', 'http'),
    field('content-type', 'application/grpc'),
    // Takes the way through the Connect library, which makes a URL of the authority.
    field('grpc-encoding', 'gzip'),
  ]);
}

const message = (stream: number): Frame => frame(FRAME.data, FLAG.endStream, stream, Buffer.alloc(5));

/** The streams that got a key, once `count` have ended. */
async function served(raw: RawClient, count: number): Promise<number[]> {
  onTestFinished(() => void raw.socket.destroy());
  const frames = (): Frame[] => parseFrames(Buffer.from(raw.received, 'latin1')).frames;
  const ends = ({ type, flags }: Frame): boolean =>
    type === FRAME.rstStream || (type === FRAME.headers && (flags & FLAG.endStream) !== 0);
  await raw.until(() => frames().filter(ends).length >= count);
  return frames().flatMap(({ payload, stream }) => (Buffer.from(payload).includes(KEY) ? [stream] : []));
}

it.each([
  ['grpc-java', JAVA, true],
  ["gRPC's C core", settings('0002 00000000 0003 00000000 0004 00400000 fe03 00000001'), false],
  ['a client that allows streams', settings('0003 00000064 0004 00a00000 0002 00000000'), false],
  ['a client without settings', settings(''), false],
  ['another frame', frame(FRAME.ping, 0, 0, Buffer.alloc(8)), false],
])('only grpc-java pays for the mask: %s', (_, first, expected) => {
  expect(isGrpcJava(bytesOf(first))).toBe(expected);
});

it.each(['/run/a.sock', 'run/a.sock', '/a b/é:[%]@#?.1', '\0abstract', `/${'long/'.repeat(40)}`])(
  'the path %j is served in each form of literal, also when it arrives byte by byte',
  async (path) => {
    const calls = [0x41, 0x01, 0x11].flatMap((form, i) => [
      frame(FRAME.headers, FLAG.endHeaders, 1 + 2 * i, block(path, form)),
      message(1 + 2 * i),
    ]);
    const raw = new RawClient(await serve());
    const bytes = bytesOf(JAVA, ...calls);
    for (const byte of bytes.subarray(0, 100)) await sleep(1, raw.send(Uint8Array.of(byte)));
    expect((await served(raw.send(bytes.subarray(100)), 3)).sort()).toEqual([1, 3, 5]);
  },
);

it('a header block may have padding and a priority, and be continued at any byte', async () => {
  const whole = block('/run/a.sock', 0x41);
  const streams = Array.from({ length: 20 }, (_, cut) => 1 + 2 * cut);
  const calls = streams.flatMap((stream, cut) => {
    const first = Buffer.concat([Uint8Array.of(2, 0, 0, 0, 0, 15), whole.subarray(0, cut), Buffer.alloc(2)]);
    return [
      frame(FRAME.headers, FLAG.padded | FLAG.priority, stream, first),
      frame(FRAME.continuation, FLAG.endHeaders, stream, whole.subarray(cut)),
      message(stream),
    ];
  });
  const raw = new RawClient(await serve()).send(bytesOf(JAVA, ...calls));
  expect((await served(raw, streams.length)).sort((a, b) => a - b)).toEqual(streams);
});

it('calls go on after other headers have pushed the path out of the table', async () => {
  const handler = handlerOf();
  const seen: unknown[] = [];
  const listener = await serve((request, ...rest) => {
    seen.push(request.headers['x-filler']);
    handler(request, ...rest);
  });
  const { status } = client(listener);
  const fillers = Array.from({ length: 60 }, (_, i) => `${i % 14}/`.repeat(100));
  for (const filler of fillers) expect(await status({ 'x-filler': filler })).toBe('0');
  expect(seen).toEqual(fillers);
});

it('large messages pass unchanged in both directions', async () => {
  const name = 'A\x06/a.sck'.repeat(100_000);
  const { open } = client(await serve(handlerOf({ limits: { body: 2 ** 22 } }, (asked) => Buffer.from(asked))));
  const stream = open({ 'content-type': 'application/json' }).end(JSON.stringify({ name }));
  const { key } = JSON.parse(Buffer.concat(await stream.toArray()).toString());
  expect(key === btoa(name)).toBe(true);
});

it('other clients, and TCP, still get no path through', async () => {
  const tcp = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler: handlerOf() });
  onTestFinished(() => tcp.stop(0));
  for (const { status } of [client(await serve(), {}), client(tcp)])
    await expect(status()).rejects.toThrow('PROTOCOL_ERROR');
});

it('a client that never completes its SETTINGS is disconnected', async () => {
  const raw = new RawClient(await serve(handlerOf(), { headersTimeout: 100 }));
  expect(await raw.send(bytesOf(JAVA).subarray(0, -1)).untilClosed()).toBe('');
});

it('the connection ends when it is idle, when the client leaves, and after its last call when the listener stops', async () => {
  const idle = client(await serve(handlerOf(), { sessionTimeout: 100 }));
  await once(idle.session, 'close');

  const gate = new EventEmitter();
  const key = once(gate, 'open').then(() => KEY);
  let calls = 0;
  const listener = await serve(handlerOf({}, () => (calls++, key)));
  const [leaving, staying] = [client(listener), client(listener)];
  leaving
    .open()
    .on('error', () => undefined)
    .end(Buffer.alloc(5));
  const status = staying.status();
  await expect.poll(() => calls).toBe(2);
  leaving.session.destroy();
  const stopped = listener.stop(60_000);
  await once(staying.session, 'goaway');
  gate.emit('open');
  expect(await status).toBe('0');
  await stopped;
});
