// Cuts beside programs that know nothing of them: peers without the SDK, and wrappers without a listener.
import { once } from 'node:events';
import * as http2 from 'node:http2';
import * as https from 'node:https';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import { connect, createServer, type TLSSocket } from 'node:tls';
import { expect, it, onTestFinished, vi } from 'vitest';
import { application, newSvid, ORDERS, PAYMENTS } from '../support/sdk/svid-agent.ts';
import { listen } from '../support/sdk/tls-protocols.ts';

const HOST = '127.0.0.1';
const withoutSdk = () => ({ ...newSvid(ORDERS).pem, checkServerIdentity: () => undefined });
const closed = (emitter: NodeJS.EventEmitter) => new Promise((resolve) => emitter.once('close', resolve));

it.each(['idle', 'busy'])('a cut gives no error to a session of HTTP/2 without the SDK that is %s', async (state) => {
  const { tls } = await application(PAYMENTS);
  const server = http2.createSecureServer({}, (_request, response) =>
    state === 'idle' ? response.end('row') : response.write('row'),
  );
  const session = http2.connect(`https://${HOST}:${await listen(tls.secure(server, [ORDERS]))}`, withoutSdk());
  const onError = vi.fn();
  const stream = session.on('error', onError).request().on('error', onError);
  await once(stream.resume(), state === 'idle' ? 'close' : 'data');
  tls.close();
  await closed(session);
  expect(onError).not.toHaveBeenCalled();
});

it('a cut of a body in chunks fails the body, and not the request, of a client without the SDK', async () => {
  const { tls } = await application(PAYMENTS);
  const server = https.createServer((_request, response) => response.write('row'));
  const port = await listen(tls.secure(server, [ORDERS]));
  const onError = vi.fn();
  const [response] = await once(https.get({ host: HOST, port, ...withoutSdk() }).on('error', onError), 'response');
  tls.close();
  await expect(text(response)).rejects.toMatchObject({ code: 'ECONNRESET' });
  expect(onError).not.toHaveBeenCalled();
});

it('a cut ends no program that reads lines without a listener, and still reaches the other listeners', async () => {
  const { tls } = await application(PAYMENTS);
  const server = tls.secure(createServer(), [ORDERS]);
  connect({ host: HOST, port: await listen(server), ...withoutSdk() }).on('error', () => {});
  const [socket] = (await once(server, 'secureConnection')) as [TLSSocket];
  createInterface({ input: socket });
  const failure = once(socket, 'error');
  tls.close();
  expect(await failure).toMatchObject([{ code: 'ECONNRESET' }]);
});

it.each([
  [10_000, 'rows'],
  [2_000, 'ECONNRESET'],
])("an end without a reset, %d ms before a certificate's end, gives %s", async (left, outcome) => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] });
  onTestFinished(() => void vi.useRealTimers());
  const { tls } = await application(PAYMENTS);
  const server = createServer(newSvid(ORDERS).pem);
  const socket = tls.connect({ host: HOST, port: await listen(server) }, [ORDERS]);
  const [[sender]] = await Promise.all([once(server, 'secureConnection'), once(socket, 'secureConnect')]);
  vi.advanceTimersByTime(Number(tls.expires_at) - left - Date.now());
  sender.on('error', () => {}).end('rows');
  expect(await text(socket).catch(({ code }) => code)).toBe(outcome);
});
/** A connection of `node:tls` to a peer without the SDK, which has just been cut at its certificate's end. */
async function expiredConnection() {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] });
  onTestFinished(() => void vi.useRealTimers());
  const { tls } = await application(PAYMENTS);
  const server = tls.secure(createServer(), [ORDERS]);
  const peer = connect({ host: HOST, port: await listen(server), ...withoutSdk() });
  const [own] = (await once(server, 'secureConnection')) as [TLSSocket];
  const [onPeerError, onData] = [vi.fn(), vi.fn()];
  peer.on('error', onPeerError).resume();
  const failure = once(own.on('data', onData), 'error');
  vi.advanceTimersByTime(Number(tls.expires_at) - Date.now());
  expect(await failure).toMatchObject([{ code: 'ECONNRESET' }]);
  await closed(own);
  return { peer, onPeerError, onData };
}

it("a peer that cuts by its own clock, as the SDK of 0.6 does, gets no error at a certificate's end", async () => {
  const { peer, onPeerError, onData } = await expiredConnection();
  for (let row = 0; row < 5; row++) {
    peer.write('row');
    await delay(10);
  }
  expect([peer.destroyed, onPeerError.mock.calls, onData.mock.calls]).toEqual([false, [], []]);
  peer.destroy();
});

it.each(['waits', 'ends'])("any other peer gets a reset after a certificate's end, if it %s", async (act) => {
  const { peer, onPeerError } = await expiredConnection();
  if (act === 'ends') peer.end('row');
  await closed(peer);
  expect(onPeerError).toHaveBeenCalledWith(expect.objectContaining({ code: 'ECONNRESET' }));
});

it('`close()` gives no error to sessions of HTTP/2 without the SDK that are sending', async () => {
  const { tls } = await application(PAYMENTS);
  const server = http2.createSecureServer({}, (request, response) => request.resume() && response.write('row'));
  const port = await listen(tls.secure(server, [ORDERS]));
  const onError = vi.fn();
  const sessions = Array.from({ length: 5 }, () => http2.connect(`https://${HOST}:${port}`, withoutSdk()));
  const streams = sessions.map((one) => one.on('error', onError).request({ ':method': 'POST' }).on('error', onError));
  await Promise.all(streams.map((stream) => once(stream, 'data')));
  for (const stream of streams) stream.write('row');
  await nextTurn();
  tls.close();
  await Promise.all(sessions.map(closed));
  expect(onError).not.toHaveBeenCalled();
});

it('a request of HTTP/2 that is cut emits an error, and `close` only once', async () => {
  const { tls } = await application(PAYMENTS);
  const server = http2.createSecureServer();
  const session = http2.connect(`https://${HOST}:${await listen(tls.secure(server, [ORDERS]))}`, withoutSdk());
  session.request({ ':method': 'POST' }).write('row');
  const [request] = await once(server, 'request');
  const events: string[] = [];
  for (const event of ['end', 'error', 'close']) request.resume().on(event, () => events.push(event));
  tls.close();
  await closed(session);
  expect(events.toSorted()).toEqual(['close', 'error']);
});
