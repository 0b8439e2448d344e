// The limit is nghttp2's own, so this test notices when a new Node changes what docs/reference/limits.md says.
import { once } from 'node:events';
import { connect, constants } from 'node:http2';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { listenTcp } from '../../../src/http/listen/tcp.ts';
import { baseUrlOf, GET_KEY_PATH, handlerOf } from '../../support/http/fixture.ts';

const [BURST, PER_SECOND] = [1_000, 33];

test('a connection takes a burst of 1,000 cancellations and 33 a second, and ends at more', async () => {
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler: handlerOf() });
  const session = connect(baseUrlOf(listener)).on('error', () => undefined);
  onTestFinished(() => (session.destroy(), listener.stop(0)));
  await once(session, 'connect');
  let [code, sent]: [number | null, number] = [null, 0];
  session.once('goaway', (given: number) => (code = given));
  const roundTrip = (): Promise<unknown> =>
    new Promise((done) => (session.destroyed ? done(null) : session.ping(done)));
  const cancel = async (count: number): Promise<void> => {
    const headers = { ':method': 'POST', ':path': GET_KEY_PATH, 'content-type': 'application/grpc' };
    const streams = Array.from({ length: count }, () => session.request(headers).on('error', () => undefined));
    // A stream that the server has not seen yet is dropped without a frame.
    await roundTrip();
    for (const stream of streams) stream.close(constants.NGHTTP2_CANCEL);
    await roundTrip();
    await roundTrip();
    sent += count;
  };

  const began = performance.now();
  for (let round = 0; round < BURST / 50; round++) await cancel(50);
  await delay(2_100);
  await cancel(2 * PER_SECOND);
  expect([code, session.destroyed]).toEqual([null, false]);

  for (let round = 0; round < 400 && !session.destroyed; round++) await cancel(10);
  expect(code).toBe(constants.NGHTTP2_INTERNAL_ERROR);
  // The library counts whole seconds, and the client learns of the end up to two rounds late.
  const seconds = Math.ceil((performance.now() - began) / 1000);
  expect(sent).toBeLessThanOrEqual(BURST + PER_SECOND * seconds + 20);
}, 60_000);
