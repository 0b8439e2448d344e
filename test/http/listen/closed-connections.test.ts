import type { Socket } from 'node:net';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { afterEach, it } from 'vitest';
import type { Listener } from '../../../src/http/listen/listener.ts';
import { listenTcp } from '../../../src/http/listen/tcp.ts';
import { listenTls } from '../../../src/http/listen/tls.ts';
import { listenUnix } from '../../../src/http/listen/unix.ts';
import { serverIdentity } from '../../support/http/certificates.ts';
import { handlerOf, placeOf, socketPath } from '../../support/http/fixture.ts';
import {
  END_HEADERS,
  END_STREAM,
  HEADERS,
  PREFACE,
  SETTINGS,
  WINDOW_UPDATE,
  frame,
  headerBlock,
} from '../../support/http/frames.ts';

const options = { handler: handlerOf(), limits: { handshakeTimeout: 60_000 } };
const LISTENERS: readonly (readonly [string, () => Promise<Listener>])[] = [
  ['tcp', () => listenTcp({ host: '127.0.0.1', port: 0 }, options)],
  ['unix', () => listenUnix({ path: socketPath() }, { ...options, peerCredentials: null })],
  ['tls', () => listenTls({ host: '127.0.0.1', port: 0 }, { ...serverIdentity, askForCertificate: false }, options)],
];

const UNFINISHED = headerBlock({
  ':method': 'POST',
  ':scheme': 'http',
  ':path': '/prpc/GetKey?json',
  ':authority': 'x',
});
const OPENING = Buffer.concat([PREFACE, frame(SETTINGS, 0, 0), frame(HEADERS, END_HEADERS, 1, UNFINISHED)]);

let listener: Listener | null = null;
afterEach(() => listener?.stop(0));

/**
 * Waits until the server has no connections left. It would destroy them itself only after longer than a test may take.
 */
const allGone = (from: Listener): Promise<void> => from.stop(60_000);

/** An HTTP/2 connection with a request in flight. */
function openHttp2(to: Listener, name: string): Promise<Socket> {
  const place = placeOf(to);
  const socket =
    name === 'tls' ? connectTls({ ...place, rejectUnauthorized: false, ALPNProtocols: ['h2'] }) : connect(place);
  socket.write(OPENING);
  return new Promise((resolve, reject) => {
    socket.once('data', () => resolve(socket)).on('error', reject);
  });
}

it.each([
  ['says nothing', ''],
  ['breaks off its TLS handshake', '\x16\x03\x01\x00\xf0\x01'],
])('a client that %s and leaves gives its place back at once', async (_, said) => {
  listener = await listenTls({ host: '127.0.0.1', port: 0 }, { ...serverIdentity, askForCertificate: false }, options);
  const client = connect(placeOf(listener));
  await new Promise((resolve) => client.once('connect', resolve));
  client
    .on('error', () => undefined)
    .resume()
    .end(Buffer.from(said, 'latin1'));
  await allGone(listener);
});

it.each(LISTENERS)(
  'an HTTP/2 connection that its client closed, or only half, gives its place back at once (%s)',
  async (name, listen) => {
    listener = await listen();
    (await openHttp2(listener, name)).destroy();
    (await openHttp2(listener, name)).end();
    await allGone(listener);
  },
);

it.each(LISTENERS.slice(0, 2))(
  'a client that leaves in the middle of a request gives its place back at once (%s)',
  async (_, listen) => {
    listener = await listen();
    for (const upgrade of ['', 'connection: upgrade\r\nupgrade: websocket\r\n']) {
      const client = connect(placeOf(listener));
      await new Promise((resolve) => client.once('connect', resolve));
      client.on('error', () => undefined).resume();
      client.end(`POST /prpc/GetKey?json HTTP/1.1\r\nhost: a\r\n${upgrade}content-length: 100\r\n\r\n{`);
      await new Promise((resolve) => client.once('close', resolve));
    }
    await allGone(listener);
  },
);

it('an HTTP/2 client that does not read its answer gives its place back when its time is over', async ({ expect }) => {
  const limits = { headersTimeout: 200, sessionTimeout: 100 };
  listener = await listenUnix(
    { path: socketPath() },
    { handler: handlerOf({}, () => Buffer.alloc(4 << 20)), limits, peerCredentials: null },
  );
  const client = connect(placeOf(listener)).pause();
  const request = headerBlock({
    ':method': 'GET',
    ':scheme': 'http',
    ':path': '/prpc/GetKey?name=a',
    ':authority': 'x',
  });
  const ample = Buffer.from([0x7f, 0xff, 0, 0]);
  const settings = frame(SETTINGS, 0, 0, Buffer.concat([Buffer.from([0, 4]), ample]));
  client.write(
    Buffer.concat([
      PREFACE,
      settings,
      frame(WINDOW_UPDATE, 0, 0, ample),
      frame(HEADERS, END_HEADERS | END_STREAM, 1, request),
    ]),
  );
  const closed = new Promise((resolve) => client.once('error', resolve));
  // A client that does not read notices the end only by writing.
  const writing = setInterval(() => client.write(frame(SETTINGS, 0, 0)), 50);
  expect(await closed).toMatchObject({ code: 'EPIPE' });
  clearInterval(writing);
});
