import { createHash } from 'node:crypto';
import { request as httpsRequest } from 'node:https';
import { connect as connectHttp2 } from 'node:http2';
import { connect as connectPlain } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect } from 'node:tls';
import type { ConnectionOptions, TLSSocket } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { unattested } from '../../../src/http/caller/caller.ts';
import type { Listener } from '../../../src/http/listen/listener.ts';
import { listenTls } from '../../../src/http/listen/tls.ts';
import { certificate, extension, pem, testKey } from '../../support/mini-ca.ts';
import { clientIdentity, serverIdentity, temporaryCa } from '../../support/http/certificates.ts';
import { baseUrlOf, get, handlerOf, parseAnswers } from '../../support/http/fixture.ts';

const seen: (Uint8Array | null)[] = [];
let listener: Listener;

beforeAll(async () => {
  listener = await listenTls(
    { host: '127.0.0.1', port: 0 },
    { ...serverIdentity, askForCertificate: true },
    {
      handler: handlerOf(),
      identify: async ({ peer, certificate: der, tlsSocket }) => {
        expect(tlsSocket?.encrypted).toBe(true);
        seen.push(der);
        return unattested(peer);
      },
    },
  );
});
afterAll(() => listener.stop(0));

/** The text a client receives; empty when it was disconnected. */
function exchange(options: ConnectionOptions): Promise<string> {
  const { address } = listener;
  if (address.kind !== 'tcp') throw new Error(address.kind);
  return new Promise((resolve) => {
    let received = '';
    const socket = connect({ host: '127.0.0.1', port: address.port, rejectUnauthorized: false, ...options });
    socket.on('secureConnect', () => socket.write(get('/health', 'Connection: close')));
    socket.on('data', (chunk: Buffer) => (received += chunk.toString('latin1')));
    socket.on('error', () => undefined);
    socket.on('close', () => resolve(received));
  });
}

describe('client certificates', () => {
  it('are optional', async () => {
    expect(parseAnswers(await exchange({}))).toMatchObject([{ status: 200, body: 'OK' }]);
    expect(seen.at(-1)).toBeNull();
  });

  it('without key usage, valid since 1975, under the temporary CA are accepted and handed on as they are', async () => {
    const { key, cert, der } = clientIdentity();
    expect(parseAnswers(await exchange({ key, cert }))).toMatchObject([{ status: 200 }]);
    expect(Buffer.from(seen.at(-1) ?? [])).toEqual(Buffer.from(der));
  });

  it('of 60 KiB of evidence are accepted', async () => {
    const { key, cert } = clientIdentity({
      extensions: [{ oid: '1.3.6.1.4.1.62397.1.8', value: Buffer.alloc(60_000, 0x42) }],
    });
    expect(parseAnswers(await exchange({ key, cert }))).toMatchObject([{ status: 200 }]);
  });

  it.each([
    ['signed by itself', { issuer: { subject: 'client', key: testKey('client') } }],
    ['of another CA', { issuer: { subject: 'Temporary CA', key: testKey('another ca') } }],
    ['expired', { notAfter: 1_600_000_000 }],
    ['not yet valid', { notBefore: 4_000_000_000 }],
    ['for servers only', { extensions: [extension.eku('1.3.6.1.5.5.7.3.1')] }],
  ])('%s are handed on too: only evidence in them counts', async (_, options) => {
    const { key, cert, der } = clientIdentity(options);
    expect(parseAnswers(await exchange({ key, cert }))).toMatchObject([{ status: 200 }]);
    expect(Buffer.from(seen.at(-1) ?? [])).toEqual(Buffer.from(der));
  });

  it('under an intermediate the client brings along are accepted', async () => {
    const middle = certificate({
      subject: 'Middle',
      key: testKey('middle'),
      issuer: temporaryCa,
      extensions: [extension.ca(), extension.keyUsage(0x06)],
    });
    const { key, cert } = clientIdentity({ issuer: middle });
    expect(parseAnswers(await exchange({ key, cert: cert + pem(middle) }))).toMatchObject([{ status: 200 }]);
  });
});

describe('protocol', () => {
  it('is TLS 1.3 and nothing older', async () => {
    expect(await exchange({ maxVersion: 'TLSv1.2' })).toBe('');
  });

  it('does not resume sessions', async () => {
    const { key, cert } = clientIdentity({
      extensions: [{ oid: '1.3.6.1.4.1.62397.1.8', value: Buffer.alloc(20_000, 0x42) }],
    });
    const { address } = listener;
    if (address.kind !== 'tcp') throw new Error(address.kind);
    const once = (session: Buffer | null): Promise<{ reused: boolean; session: Buffer | null }> =>
      new Promise((resolve, reject) => {
        let given: Buffer | null = null;
        const options = { host: '127.0.0.1', port: address.port, rejectUnauthorized: false, key, cert };
        const socket = connect(session === null ? options : { ...options, session });
        socket.on('session', (next) => (given = next));
        let reused = false;
        socket.on('secureConnect', () => {
          reused = socket.isSessionReused();
          socket.write(get('/health', 'Connection: close'));
        });
        socket.on('error', reject);
        socket.resume().on('close', () => resolve({ reused, session: given }));
      });
    const { session } = await once(null);
    // The session data sent to clients does not contain the certificate.
    expect(session?.length ?? 0).toBeLessThan(5_000);
    expect((await once(session)).reused).toBe(false);
  });

  it('is HTTP/2 when the client wants it, with its certificate', async () => {
    const { key, cert, der } = clientIdentity();
    const client = connectHttp2(baseUrlOf(listener, 'https'), { key, cert, rejectUnauthorized: false });
    const status = await new Promise((resolve) =>
      client.request({ ':path': '/health' }).on('response', (headers) => resolve(headers[':status'])),
    );
    client.destroy();
    expect(status).toBe(200);
    expect(
      createHash('sha256')
        .update(seen.at(-1) ?? '')
        .digest('hex'),
    ).toBe(createHash('sha256').update(der).digest('hex'));
  });

  it('is HTTP/1.1 for node:https', async () => {
    const status = await new Promise((resolve, reject) => {
      const request = httpsRequest(
        `${baseUrlOf(listener, 'https')}/health`,
        { rejectUnauthorized: false, agent: false },
        (response) => resolve(response.resume().statusCode),
      );
      request.on('error', reject).end();
    });
    expect(status).toBe(200);
  });

  it('a client that does not get on with the handshake is dropped', async () => {
    const impatient = await listenTls(
      { host: '127.0.0.1', port: 0 },
      { ...serverIdentity, askForCertificate: true },
      { handler: handlerOf(), limits: { handshakeTimeout: 200 } },
    );
    onTestFinished(() => impatient.stop(0));
    const { address } = impatient;
    if (address.kind !== 'tcp') throw new Error(address.kind);
    const started = performance.now();
    await new Promise((resolve) =>
      connectPlain({ host: '127.0.0.1', port: address.port })
        .on('error', () => undefined)
        .on('close', resolve),
    );
    expect(performance.now() - started).toBeGreaterThan(100);
  });
});

it('one stranger does not keep others out with silent connections, nor with handshakes it does not finish', async () => {
  const full = await listenTls(
    { host: '127.0.0.1', port: 0 },
    { ...serverIdentity, askForCertificate: false },
    { handler: handlerOf(), limits: { maxConnections: 8 } },
  );
  const { address } = full;
  if (address.kind !== 'tcp') throw new Error(address.kind);
  const place = { host: '127.0.0.1', port: address.port };
  const strangers = Array.from({ length: 30 }, (_, at) => {
    if (at % 3 === 0)
      return connect({ ...place, rejectUnauthorized: false, ALPNProtocols: [at % 2 === 0 ? 'h2' : 'http/1.1'] });
    const socket = connectPlain(place);
    if (at % 3 === 1) socket.write(Buffer.from('160301', 'hex'));
    return socket;
  });
  for (const socket of strangers) socket.on('error', () => undefined);
  for (const localAddress of ['127.0.0.1', '127.0.0.2']) {
    const status = await new Promise((resolve, reject) => {
      httpsRequest(
        `${baseUrlOf(full, 'https')}/health`,
        { rejectUnauthorized: false, agent: false, localAddress },
        (response) => resolve(response.resume().statusCode),
      )
        .on('error', reject)
        .end();
    });
    expect(status).toBe(200);
  }
  for (const socket of strangers) socket.destroy();
  await full.stop(0);
});

it('handshakes wait for the turn of their sender, and those of one stranger for no others', async () => {
  const waiting = new Map<string, (() => void)[]>();
  const inTurn = (sender: string, work: () => void): void =>
    void waiting.set(sender, [...(waiting.get(sender) ?? []), work]);
  const busy = await listenTls(
    { host: '127.0.0.1', port: 0 },
    { ...serverIdentity, askForCertificate: false },
    { handler: handlerOf(), inTurn },
  );
  const { address } = busy;
  if (address.kind !== 'tcp') throw new Error(address.kind);
  const from = (localAddress: string): TLSSocket =>
    connect({
      socket: connectPlain({ host: '127.0.0.1', port: address.port, localAddress }),
      rejectUnauthorized: false,
    }).on('error', () => undefined);
  let served = 0;
  const strangers = Array.from({ length: 10 }, () => from('127.0.0.1').once('secureConnect', () => served++));
  const other = from('127.0.0.2');
  await expect.poll(() => [...waiting.values()].map(({ length }) => length).toSorted()).toEqual([1, 10]);
  for (const works of waiting.values()) if (works.length === 1) works[0]?.();
  await new Promise((resolve) => other.once('secureConnect', resolve));
  expect(served).toBe(0);
  for (const socket of [...strangers, other]) socket.destroy();
  await busy.stop(0);
});

it('stops with a request in flight, over TLS', async () => {
  let arrive = () => {};
  const arrived = new Promise<void>((resolve) => (arrive = resolve));
  const handler = handlerOf({}, () => {
    arrive();
    return new Promise((resolve) => setTimeout(() => resolve(Buffer.alloc(32)), 100));
  });
  const short = await listenTls(
    { host: '127.0.0.1', port: 0 },
    { ...serverIdentity, askForCertificate: false },
    { handler },
  );
  const status = new Promise((resolve, reject) => {
    httpsRequest(`${baseUrlOf(short, 'https')}/prpc/GetKey?name=a`, { rejectUnauthorized: false }, (response) =>
      resolve(response.resume().statusCode),
    )
      .on('error', reject)
      .end();
  });
  await arrived;
  await short.stop(5000);
  expect(await status).toBe(200);
});

it('serves a client that offers only HTTP/1.0, as `curl --http1.0` does', async () => {
  const { hostname: host, port } = new URL(baseUrlOf(listener));
  const socket = connect({ host, port: Number(port), rejectUnauthorized: false, ALPNProtocols: ['http/1.0'] });
  socket.write('GET /health HTTP/1.0\r\n\r\n');
  expect(await text(socket)).toMatch(/^HTTP\/1\.1 \d{3} /);
});
