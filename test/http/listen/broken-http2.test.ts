import { Session } from 'node:inspector/promises';
import { connect } from 'node:tls';
import { expect, it, onTestFinished, vi } from 'vitest';
import { listenTls } from '../../../src/http/listen/tls.js';
import { WireServers } from '../../../src/http/listen/wire-servers.js';
import { serverIdentity } from '../../support/http/certificates.js';
import { handlerOf, placeOf } from '../../support/http/fixture.js';
import { frame, PREFACE, SETTINGS, WINDOW_UPDATE } from '../../support/http/frames.js';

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
