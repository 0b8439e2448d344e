// Whom the servers and clients of mutualTls admit.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer as createHttpServer, get as httpGet } from 'node:http';
import * as http2 from 'node:http2';
import * as https from 'node:https';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import * as nodeTls from 'node:tls';
import { inspect, promisify } from 'node:util';
import { describe, expect, it, vi } from 'vitest';
import { mutualTls } from '../../sdk/typescript/src/index.ts';
import { cleanups } from '../support/cleanups.ts';
import {
  application,
  CA,
  DOMAIN,
  newCa,
  newSvid,
  ORDERS,
  PAYMENTS,
  scratchFolder,
  serveOnSocket,
  spiffeIdOf,
  STRANGER,
  SvidAgent,
  type TestSvid,
} from '../support/sdk/svid-agent.ts';
import { get, HTTP2, HTTPS, listen, PROTOCOLS, serve, TLS, until } from '../support/sdk/tls-protocols.ts';

const TRUSTING = { rejectUnauthorized: false, agent: false } as const;

/** Certificates that must not pass for the application. Their holders trust the real CA. */
const forgeries = (appId: string): Record<string, TestSvid> => {
  const own = spiffeIdOf(appId);
  const named = (spiffeId: string, ...dnsNames: string[]): TestSvid => newSvid(STRANGER, { spiffeId, dnsNames });
  return {
    'another application': newSvid(STRANGER),
    'another CA': newSvid(appId, { ca: newCa(), bundle: [CA] }),
    'an expired certificate': newSvid(appId, { lifetime: -5 }),
    'another trust domain': named(`spiffe://other.test/app/${appId}`),
    'a longer trust domain': named(`spiffe://${DOMAIN}.other.test/app/${appId}`),
    'a longer id': named(`${own}00`),
    'a longer path': named(`${own}/x`),
    'the id inside a URI': named(`spiffe://x, URI:${own}`),
    'the id inside a DNS name': named('', `x, URI:${own}`),
    'its certificate inside a DNS name': named(spiffeIdOf(STRANGER), `\n${newSvid(appId).pem.cert}`),
    'the host name alone': named(spiffeIdOf(STRANGER), `${appId}.app.${DOMAIN}`, 'localhost'),
  };
};

/** A server that admits anybody, and keeps what it gets. */
async function impostor({ pem }: TestSvid): Promise<{ port: number; received: Promise<string> }> {
  const server = nodeTls.createServer({ ...pem, ALPNProtocols: ['h2', 'http/1.1'] });
  const received = new Promise<string>((resolve) => {
    server.on('tlsClientError', () => resolve(''));
    server.on('secureConnection', (socket) => {
      socket.on('error', () => {}).on('close', () => resolve(''));
      socket.on('data', (chunk: Buffer) => resolve(chunk.toString())).on('data', () => socket.destroy());
    });
  });
  return { port: await listen(server), received };
}

describe.each(PROTOCOLS)('mutualTls on $name', (protocol) => {
  it('connects the named applications, and tells the handler who calls', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const { port } = await serve(protocol, payments.tls, [STRANGER, `0x${ORDERS.toUpperCase()}`]);
    expect(await protocol.call(orders.tls, [PAYMENTS], port)).toBe(ORDERS);
    expect(orders.tls.spiffe_id).toBe(spiffeIdOf(ORDERS));
  });

  it('keeps a third application from the handler, and reports it', async () => {
    const [payments, stranger] = [await application(PAYMENTS), await application(STRANGER)];
    const { port, callers, refusals } = await serve(protocol, payments.tls, [ORDERS]);
    await expect(protocol.call(stranger.tls, [PAYMENTS], port)).rejects.toThrow();
    expect(callers).toEqual([]);
    expect(refusals).toMatchObject([{ code: 'PEER_REFUSED', message: expect.stringContaining(spiffeIdOf(STRANGER)) }]);
  });

  it('admits no client with a forged certificate, or with none', async () => {
    const { server, port } = await serve(protocol, (await application(PAYMENTS)).tls, [ORDERS]);
    const admitted = vi.fn();
    server.prependListener('secureConnection', admitted);
    for (const [name, { pem }] of Object.entries({ ...forgeries(ORDERS), none: { pem: {} } })) {
      const socket = nodeTls.connect({ host: '127.0.0.1', port, ...pem, ...TRUSTING });
      expect(await text(socket.end('GET / HTTP/1.0\r\n\r\n')).catch(() => ''), name).toBe('');
      expect(admitted, name).not.toHaveBeenCalled();
    }
  });

  it('sends no byte to a server with a forged certificate, also with NODE_TLS_REJECT_UNAUTHORIZED=0', async () => {
    vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
    vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
    const { tls } = await application(ORDERS);
    for (const [name, svid] of Object.entries(forgeries(PAYMENTS))) {
      const { port, received } = await impostor(svid);
      await expect(protocol.call(tls, [PAYMENTS], port), name).rejects.toThrow();
      expect(await received, name).toBe('');
    }
    const { port, received } = await impostor(newSvid(PAYMENTS));
    await protocol.call(tls, [PAYMENTS], port).catch(() => '');
    expect(await received).not.toBe('');
  });
});

describe('the peer check', () => {
  const LISTS = [undefined, null, [], [undefined], [''], [ORDERS, undefined], Array(1), ORDERS, ['*'], [`${ORDERS}\n`]];

  it("is not skipped for a caller's pre-shared key", async () => {
    const { tls } = await application(ORDERS);
    const psk = Buffer.alloc(32, 1);
    const ciphers = 'TLS_AES_128_GCM_SHA256';
    const server = nodeTls.createServer({ pskCallback: () => psk, ciphers }, (socket) => socket.on('error', () => {}));
    const options = { host: '127.0.0.1', port: await listen(server), pskCallback: () => ({ psk, identity: 'a' }) };
    const honest = nodeTls.connect({ ...options, checkServerIdentity: () => undefined });
    await once(honest, 'secureConnect');
    honest.destroy();
    await expect(once(tls.connect(options, [PAYMENTS]), 'secureConnect')).rejects.toThrow();
  });

  it('leaves an HTTP/2 client its options about the socket', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const { server, port } = await serve(HTTP2, payments.tls, [ORDERS]);
    const options = { ...orders.tls.clientOptions([PAYMENTS]), servername: 'payments.example' };
    const session = http2.connect(`https://127.0.0.1:${port}`, options);
    const [[socket]] = await Promise.all([once(server, 'secureConnection'), once(session, 'remoteSettings')]);
    session.close();
    expect(socket.servername).toBe('payments.example');
  });

  it('has no list that means anybody', async () => {
    const { tls } = await application(PAYMENTS);
    for (const peers of LISTS as string[][]) {
      expect(() => tls.secure(https.createServer(), peers)).toThrow(/^secure\(server, peers\): peers/);
      expect(() => tls.clientOptions(peers)).toThrow(TypeError);
      expect(() => tls.connect({ host: '127.0.0.1', port: 0 }, peers)).toThrow(TypeError);
    }
    expect(() => tls.clientOptions([ORDERS, undefined])).toThrow('peers[1] is missing');
    const endpoint = join(scratchFolder(), 'none.sock');
    await expect(mutualTls({ endpoint, peers: [ORDERS] } as object)).rejects.toThrow(
      'does not know the option "peers"',
    );
  });

  it('does not follow later changes of the list', async () => {
    const [payments, stranger] = [await application(PAYMENTS), await application(STRANGER)];
    const peers = [ORDERS];
    const { port } = await serve(HTTPS, payments.tls, peers);
    peers.push(STRANGER);
    await expect(HTTPS.call(stranger.tls, [PAYMENTS], port)).rejects.toThrow();
  });

  it('refuses a server without TLS, one that listens and one that has peers', async () => {
    const { tls } = await application(PAYMENTS);
    expect(() => tls.secure(createHttpServer() as https.Server, [ORDERS])).toThrow('has no TLS');
    expect(() => tls.secure(tls.secure(https.createServer(), [ORDERS]), [STRANGER])).toThrow('has its peers already');
    const server = https.createServer();
    await listen(server);
    expect(() => tls.secure(server, [ORDERS])).toThrow('listens already');
    expect(() => tls.peerOf(new Socket())).toThrow('no checked peer');
  });

  it("holds when the server's own options trust another CA", async () => {
    const { tls } = await application(PAYMENTS);
    const { pem } = newSvid(ORDERS, { ca: newCa() });
    const context = nodeTls.createSecureContext(pem);
    const options: https.ServerOptions = { ...pem, SNICallback: (_name, use) => use(null, context) };
    const server = https.createServer({ ...options, rejectUnauthorized: false }, (_, response) => response.end('in'));
    const port = await listen(tls.secure(server, [ORDERS]));
    await expect(get(port, { ...pem, ...TRUSTING, servername: 'other.test' })).rejects.toThrow();
    await expect(get(port, { ...pem, ...TRUSTING })).rejects.toThrow();
    expect(await get(port, { ...newSvid(ORDERS).pem, ...TRUSTING })).toBe('in');
  });

  it('shares no connection between two lists of peers', async () => {
    const [payments, { tls }] = [await application(PAYMENTS), await application(ORDERS)];
    const { port } = await serve(HTTPS, payments.tls, [ORDERS]);
    expect(await HTTPS.call(tls, [PAYMENTS], port)).toBe(ORDERS);
    await expect(HTTPS.call(tls, [STRANGER], port)).rejects.toMatchObject({ code: 'PEER_REFUSED' });
    expect(tls.clientOptions([PAYMENTS, STRANGER])).toBe(tls.clientOptions([STRANGER, PAYMENTS]));
  });

  it('fails a client that has lost the agent of its options, or has a URL without TLS', async () => {
    const options = (await application(ORDERS)).tls.clientOptions([PAYMENTS]);
    const { pem } = newSvid(STRANGER, { dnsNames: ['shop.test'] });
    const port = await listen(https.createServer(pem, (_, response) => response.end('in')));
    const usual = { ca: pem.ca, servername: 'shop.test', rejectUnauthorized: true };
    const agent = new https.Agent({ keepAlive: true });
    cleanups.push(() => agent.destroy());
    expect(await get(port, { ...usual, agent })).toBe('in');
    for (const other of [agent, false, undefined])
      await expect(get(port, { ...usual, ...options, agent: other })).rejects.toThrow('does not use the agent');
    expect(() => httpGet(`http://127.0.0.1:${port}`, options)).toThrow('not supported');
  });

  it('is not skipped for a session that the client could resume', async () => {
    const { tls } = await application(ORDERS);
    const server = nodeTls.createServer(newSvid(STRANGER).pem, (socket) => socket.on('error', () => {}).end('in'));
    const place = { host: '127.0.0.1', port: await listen(server) };
    const [session] = await once(tls.connect(place, [STRANGER]).resume(), 'session');
    const lax = { session, rejectUnauthorized: false, checkServerIdentity: () => undefined };
    await expect(text(tls.connect({ ...place, ...lax }, [PAYMENTS]))).rejects.toMatchObject({ code: 'PEER_REFUSED' });
  });

  it('lets no client resume a session', async () => {
    const { port } = await serve(TLS, (await application(PAYMENTS)).tls, [ORDERS]);
    const place = { host: '127.0.0.1', port, ...TRUSTING };
    let session: Buffer | undefined;
    const first = nodeTls.connect({ ...place, ...newSvid(ORDERS).pem }).on('session', (given) => (session = given));
    expect(await text(first)).toBe(ORDERS);
    expect(await text(nodeTls.connect({ ...place, session })).catch(() => '')).toBe('');
  });

  it('sends the host name for a gateway, and does not check it', async () => {
    const { tls } = await application(ORDERS);
    const server = nodeTls.createServer(newSvid(PAYMENTS).pem, (socket) => socket.end(String(socket.servername)));
    const place = { host: 'localhost', family: 4, port: await listen(server) };
    expect(await text(tls.connect(place, [PAYMENTS]))).toBe('localhost');
  });
});

describe('a process with mutualTls', () => {
  it('shows the private key in no log and no JSON', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const { server, port } = await serve(HTTPS, payments.tls, [ORDERS]);
    const requested = once(server, 'request');
    await HTTPS.call(orders.tls, [PAYMENTS], port);
    const things = [payments.tls, server, await requested, orders.tls.clientOptions([PAYMENTS])];
    const shown =
      inspect(things, { depth: 12, showHidden: true, maxStringLength: null }) + JSON.stringify(payments.tls);
    expect(shown).toContain('BEGIN CERTIFICATE');
    expect(shown).not.toContain('PRIVATE KEY');
  });

  it('ignores NODE_EXTRA_CA_CERTS, and ends without a call of close', async () => {
    const forged = newSvid(PAYMENTS, { ca: newCa() });
    const extra = join(scratchFolder(), 'extra.pem');
    writeFileSync(extra, forged.pem.ca);
    const { port, received } = await impostor(forged);
    const real = await serve(HTTPS, (await application(PAYMENTS)).tls, [ORDERS]);
    const socket = await serveOnSocket(new SvidAgent().send(newSvid(ORDERS)).listener);
    const program = `
      import { get } from 'node:https';
      import { mutualTls } from '${new URL('../../dist/sdk/typescript/src/index.js', import.meta.url).href}';
      const options = (await mutualTls()).clientOptions(['${PAYMENTS}']);
      for (const port of [${port}, ${real.port}])
        get('https://127.0.0.1:' + port, options, (answer) => answer.resume()).on('error', (error) => console.log(error.code));`;
    const env = { SPIFFE_ENDPOINT_SOCKET: `unix://${socket}`, NODE_EXTRA_CA_CERTS: extra };
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], { env });
    expect([stdout, await received, real.callers]).toEqual(['SELF_SIGNED_CERT_IN_CHAIN\n', '', [ORDERS]]);
  });

  it.each(['bun', 'deno'])('refuses to run on %s', async (runtime) => {
    Object.defineProperty(process.versions, runtime, { value: '1', configurable: true });
    cleanups.push(() => void Reflect.deleteProperty(process.versions, runtime));
    await expect(application(PAYMENTS)).rejects.toMatchObject({ code: 'UNSUPPORTED_RUNTIME' });
  });

  it('ends every connection at close', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const port = await listen(payments.tls.secure(nodeTls.createServer(), [ORDERS]));
    const socket = orders.tls.connect({ host: '127.0.0.1', port }, [PAYMENTS]);
    await once(socket, 'secureConnect');
    orders.tls.close();
    await until(() => socket.closed);
    await expect(TLS.call(orders.tls, [PAYMENTS], port)).rejects.toThrow('these credentials are closed');
  });
});
