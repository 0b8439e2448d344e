import { connect } from 'node:tls';
import { queryObjects } from 'node:v8';
import { expect, it, onTestFinished, vi } from 'vitest';
import { SocketConnection } from '../../../src/http/listen/socket-connection.js';
import { listenTls } from '../../../src/http/listen/tls.js';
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

/** Collects garbage first. A session that is left keeps its connection. */
const alive = (): number => queryObjects(SocketConnection, { format: 'count' });

it('2,000 HTTP/2 connections that break before they acknowledge the settings leave no session', async () => {
  const identity = { ...serverIdentity, askForCertificate: false };
  const limits = { headersTimeout: 2_000, sessionTimeout: 1_000 };
  const listener = await listenTls({ host: '127.0.0.1', port: 0 }, identity, { handler: handlerOf(), limits });
  onTestFinished(() => listener.stop(0));
  const before = alive();
  const breakOne = (): Promise<unknown> =>
    new Promise((resolve) => {
      const socket = connect({ ...placeOf(listener), rejectUnauthorized: false, ALPNProtocols: ['h2'] });
      socket.on('error', () => undefined).once('close', resolve);
      socket.once('data', () => socket.destroy()).write(BROKEN);
    });
  for (let round = 0; round < 100; round++) await Promise.all(Array.from({ length: 20 }, breakOne));
  await vi.waitFor(() => expect(alive()).toBeLessThanOrEqual(before), { timeout: 20_000, interval: 1_000 });
}, 180_000);
