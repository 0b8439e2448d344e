import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect as connectPlain } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect } from 'node:tls';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Batch, listenTls } from '../../../src/http/listen/tls.ts';
import { serverIdentity } from '../../support/http/certificates.ts';
import { baseUrlOf, get, handlerOf, parseAnswers, placeOf, post } from '../../support/http/fixture.ts';

describe('a batch', () => {
  function batch() {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const [work, done] = [new Batch(), [] as number[]];
    return { done, add: (n: number, isLast = false) => work.add(() => done.push(n), isLast) };
  }

  it('runs at once and in order with its last piece', () => {
    const { add, done } = batch();
    add(1);
    expect(done).toEqual([]);
    add(2, true);
    expect(done).toEqual([1, 2]);
    expect(vi.getTimerCount()).toBe(0);
  });

  it('runs 10 ms after its first piece, however many follow', () => {
    const { add, done } = batch();
    for (const n of [1, 2, 3]) {
      add(n);
      vi.advanceTimersByTime(3);
    }
    expect(done).toEqual([]);
    vi.advanceTimersByTime(1);
    expect(done).toEqual([1, 2, 3]);
  });

  it('holds no more than 16 pieces', () => {
    const { add, done } = batch();
    for (let n = 0; n < 20; n++) add(n);
    expect(done).toHaveLength(16);
  });
});

describe('a connection that waits for a handshake which never ends', () => {
  /** Fills the buffer of a waiting socket several times. The path comes last, so the answer shows that all arrived. */
  const LARGE = `{${' '.repeat(200_000)}"path":"ab"}`;

  async function listen() {
    let begun = false;
    const listener = await listenTls(
      { host: '127.0.0.1', port: 0 },
      { ...serverIdentity, askForCertificate: false },
      { handler: handlerOf({ limits: { body: 2 * LARGE.length } }), inTurn: (_, work) => (work(), (begun = true)) },
    );
    const stalled = connectPlain(placeOf(listener)).on('error', () => undefined);
    onTestFinished(() => listener.stop(0));
    stalled.write(Uint8Array.of(0x16, 3, 1));
    await expect.poll(() => begun).toBe(true);
    const open = async () => {
      const socket = connect({ ...placeOf(listener), rejectUnauthorized: false });
      await once(socket, 'secureConnect');
      return socket;
    };
    return { listener, open };
  }

  it('keeps its request, also when the client has half-closed', async () => {
    const socket = await (await listen()).open();
    socket.end(get('/health'));
    expect(parseAnswers(await text(socket))).toMatchObject([{ status: 200, body: 'OK' }]);
  });

  it('keeps a large body and the request behind it', async () => {
    const socket = await (await listen()).open();
    socket.write(post('/GetKey', LARGE).join('') + get('/health', 'Connection: close'));
    expect(parseAnswers(await text(socket))).toMatchObject([
      { status: 200, body: expect.stringContaining('"key":"6162"') },
      { status: 200, body: 'OK' },
    ]);
  });

  it('keeps a large body over HTTP/2', async () => {
    const session = connectHttp2(baseUrlOf((await listen()).listener, 'https'), { rejectUnauthorized: false });
    onTestFinished(() => session.on('error', () => undefined).destroy());
    const stream = session.request({ ':method': 'POST', ':path': '/GetKey', 'content-type': 'application/json' });
    expect(await text(stream.end(LARGE))).toContain('"key":"6162"');
  });

  it('costs others nothing when its client leaves', async () => {
    const { open } = await listen();
    (await open()).destroy();
    const socket = await open();
    socket.write(get('/health', 'Connection: close'));
    expect(parseAnswers(await text(socket))).toMatchObject([{ status: 200 }]);
  });
});
