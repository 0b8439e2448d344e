import { once } from 'node:events';
import { Session } from 'node:inspector/promises';
import { connect as connectTcp, type Socket } from 'node:net';
import { connect } from 'node:tls';
import { expect, it, onTestFinished, vi } from 'vitest';
import { listenTls } from '../../../src/http/listen/tls.ts';
import { WireServers } from '../../../src/http/listen/wire-servers.ts';
import { serverIdentity } from '../../support/http/certificates.ts';
import { handlerOf, placeOf } from '../../support/http/fixture.ts';
import { frame, PREFACE, SETTINGS, WINDOW_UPDATE } from '../../support/http/frames.ts';

/** A connection error, a window update of nothing, and another frame after it. */
const BROKEN = Buffer.concat([
  PREFACE,
  frame(SETTINGS, 0, 0),
  frame(WINDOW_UPDATE, 0, 0, Buffer.alloc(4)),
  frame(SETTINGS, 0, 0),
]);

it('2,000 HTTP/2 connections that break before they acknowledge the settings leave no session', async () => {
  const identity = { ...serverIdentity, askForCertificate: false };
  const limits = { headersTimeout: 2_000, sessionTimeout: 1_000 };
  const listener = await listenTls({ host: '127.0.0.1', port: 0 }, identity, { handler: handlerOf(), limits });
  onTestFinished(() => listener.stop(0));
  const served = vi.spyOn(WireServers.prototype, 'serveHttp2');
  const breakOne = (): Promise<unknown> =>
    new Promise((resolve) => {
      const socket = connect({ ...placeOf(listener), rejectUnauthorized: false, ALPNProtocols: ['h2'] });
      socket.on('error', () => undefined).once('close', resolve);
      socket.once('data', () => socket.destroy()).write(BROKEN);
    });
  for (let round = 0; round < 100; round++) await Promise.all(Array.from({ length: 20 }, breakOne));
  // A session that is left keeps its connection.
  const connections = served.mock.calls.map(([, , connection]) => new WeakRef(connection));
  served.mockClear();
  expect(connections).toHaveLength(2_000);
  const inspector = new Session();
  inspector.connect();
  onTestFinished(() => inspector.disconnect());
  // `v8.queryObjects` would take a snapshot of the heap, which grows with each file that this worker has run.
  const survivors = async (): Promise<number> => {
    await inspector.post('HeapProfiler.collectGarbage');
    return connections.filter((connection) => connection.deref() !== undefined).length;
  };
  await expect.poll(survivors, { timeout: 20_000, interval: 500 }).toBe(0);
}, 180_000);

it('a client that sends a broken piece and another one, and resets while its session waits for its turn, ends no process', async () => {
  const identity = { ...serverIdentity, askForCertificate: false };
  const listener = await listenTls({ host: '127.0.0.1', port: 0 }, identity, { handler: handlerOf() });
  onTestFinished(() => listener.stop(0));
  const pieces = [Buffer.from('this is not the preface of HTTP/2'), BROKEN];
  const { serveHttp2 } = WireServers.prototype;
  const served = Promise.withResolvers<Socket>();
  const tcp = connectTcp({ ...placeOf(listener), noDelay: true }).on('error', () => undefined);
  vi.spyOn(WireServers.prototype, 'serveHttp2').mockImplementationOnce(async function (this: WireServers, ...args) {
    await vi.waitUntil(() => args[0].readableLength === Buffer.concat(pieces).length, { timeout: 10_000 });
    setImmediate(() => {
      tcp.resetAndDestroy();
      serveHttp2.apply(this, args);
      served.resolve(args[0]);
    });
  });
  const socket = connect({ socket: tcp, rejectUnauthorized: false, ALPNProtocols: ['h2'] }).on(
    'error',
    () => undefined,
  );
  await once(socket.resume(), 'secureConnect');
  for (const piece of pieces) await new Promise((resolve) => socket.write(piece, resolve));
  // The test runner fails on the uncaught error that would end the process.
  const accepted = await served.promise;
  await expect.poll(() => accepted.destroyed).toBe(true);
});
