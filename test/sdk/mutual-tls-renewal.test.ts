// What happens to servers, clients and open connections as time passes. The SDK's timers and clock are moved by hand.
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import * as http2 from 'node:http2';
import * as https from 'node:https';
import { text } from 'node:stream/consumers';
import * as nodeTls from 'node:tls';
import { createClient } from '@connectrpc/connect';
import { connectNodeAdapter, createConnectTransport } from '@connectrpc/connect-node';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { GuestAgent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { cleanups } from '../support/cleanups.ts';
import { type Application, application, CA, newCa, newSvid, ORDERS, PAYMENTS } from '../support/sdk/svid-agent.ts';
import { get, HTTP2, HTTPS, listen, PROTOCOLS, serve, TLS, until } from '../support/sdk/tls-protocols.ts';

const MINUTE = 60_000;
const DAY = { lifetime: 86_400 };
const pass = (ms: number): unknown => vi.advanceTimersByTime(ms);
/** Lets the pauses between two attempts pass. */
const retryUntil = (isDone: () => unknown): Promise<void> => until(() => isDone() || void pass(100));
const succeeds = (call: Promise<unknown>): Promise<boolean> => call.then(Boolean, () => false);

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] }));
afterEach(() => void vi.useRealTimers());

/** Waits until the application has the new SVID, which a connection to itself shows. */
async function renew({ tls, agent }: Application, appId: string, svid = newSvid(appId)): Promise<void> {
  agent.send(svid);
  const { port } = await serve(TLS, tls, [appId]);
  await until(async () => {
    const socket = tls.connect({ host: '127.0.0.1', port }, [appId]).on('error', () => {});
    const isOpen = await succeeds(once(socket.resume(), 'secureConnect'));
    return isOpen && socket.getPeerCertificate().serialNumber === svid.serial;
  });
}

describe.each(PROTOCOLS)('long-lived servers and clients of $name', (protocol) => {
  it('use the renewed certificates and the renewed CAs', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const { port } = await serve(protocol, payments.tls, [ORDERS]);
    expect(await protocol.call(orders.tls, [PAYMENTS], port)).toBe(ORDERS);
    const ca = newCa();
    await renew(payments, PAYMENTS, newSvid(PAYMENTS, { ca }));
    await expect(protocol.call(orders.tls, [PAYMENTS], port)).rejects.toThrow();
    await renew(orders, ORDERS, newSvid(ORDERS, { ca }));
    expect(await protocol.call(orders.tls, [PAYMENTS], port)).toBe(ORDERS);
  });

  it('refuse everybody once their SVID has expired, say so, and recover', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS, DAY)];
    const own = await serve(protocol, payments.tls, [ORDERS]);
    const other = await serve(protocol, orders.tls, [PAYMENTS]);
    payments.agent.crash();
    await retryUntil(() => payments.errors.length > 0);
    expect(await protocol.call(orders.tls, [PAYMENTS], own.port)).toBe(ORDERS);

    pass(60 * MINUTE);
    expect(payments.tls.ready).toBe(false);
    await expect(protocol.call(payments.tls, [ORDERS], other.port)).rejects.toThrow('has no valid SVID');
    await expect(protocol.call(orders.tls, [PAYMENTS], own.port)).rejects.toThrow();
    expect(own.refusals).toMatchObject([{ code: 'NOT_READY' }]);
    expect(payments.errors.slice(0, 2)).toMatchObject([{ code: 'UNREACHABLE' }, { code: 'NOT_READY' }]);

    // A caller who retries without a pause does not keep the new SVID out.
    payments.agent.send(newSvid(PAYMENTS));
    for (let calls = 0; !(await succeeds(protocol.call(payments.tls, [ORDERS], other.port))); calls++) {
      expect(calls).toBeLessThan(5000);
      pass(100);
    }
    expect(await protocol.call(orders.tls, [PAYMENTS], own.port)).toBe(ORDERS);
    expect(other.callers).toEqual([PAYMENTS]);
  });
});

it('tells the end of the present certificate', async () => {
  const payments = await application(PAYMENTS);
  const svid = newSvid(PAYMENTS, DAY);
  await renew(payments, PAYMENTS, svid);
  expect(payments.tls.expires_at).toEqual(new Date(new X509Certificate(svid.pem.cert).validTo));
  payments.tls.close();
  expect(payments.tls.expires_at).toBeNull();
});

describe('an open connection', () => {
  /** The other end does not use the SDK, and would stay for ever. */
  const ENDS = {
    async server({ tls }: Application): Promise<nodeTls.TLSSocket> {
      const server = tls.secure(nodeTls.createServer(), [ORDERS]);
      const place = { host: '127.0.0.1', port: await listen(server), rejectUnauthorized: false };
      nodeTls.connect({ ...place, ...newSvid(ORDERS).pem }).on('error', () => {});
      return (await once(server, 'secureConnection'))[0];
    },
    async client({ tls }: Application): Promise<nodeTls.TLSSocket> {
      const port = await listen(nodeTls.createServer(newSvid(ORDERS).pem, (socket) => socket.on('error', () => {})));
      const socket = tls.connect({ host: '127.0.0.1', port }, [ORDERS]);
      await once(socket, 'secureConnect');
      return socket;
    },
  };

  describe.each(['server', 'client'] as const)('of a %s', (side) => {
    it("ends with the peer's certificate", async () => {
      const socket = await ENDS[side](await application(PAYMENTS, DAY));
      pass(59 * MINUTE);
      expect(socket.destroyed).toBe(false);
      pass(MINUTE);
      expect(socket.destroyed).toBe(true);
    });

    it("stays through a rotation until the peer's CA leaves the bundle", async () => {
      const [payments, ca] = [await application(PAYMENTS), newCa()];
      const socket = await ENDS[side](payments);
      await renew(payments, PAYMENTS, newSvid(PAYMENTS, { ca, bundle: [CA, ca] }));
      expect(socket.destroyed).toBe(false);
      await renew(payments, PAYMENTS, newSvid(PAYMENTS, { ca }));
      expect(socket.destroyed).toBe(true);
    });

    it('ends when the KMS refuses this application, which recovers when it is allowed again', async () => {
      const payments = await application(PAYMENTS);
      const socket = await ENDS[side](payments);
      payments.agent.refuse('permission_denied');
      await retryUntil(() => payments.errors.length > 0);
      expect([socket.destroyed, payments.tls.ready]).toEqual([true, false]);
      payments.agent.send(newSvid(PAYMENTS));
      await retryUntil(() => payments.tls.ready);
      expect(payments.errors).toMatchObject([{ code: 'MEASUREMENT_NOT_FOUND' }]);
    });
  });

  it.each(['1.1', '2'] as const)(
    'of Connect over HTTP/%s is replaced under load with no failed call',
    async (version) => {
      const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
      const handler = connectNodeAdapter({ routes: (router) => router.service(GuestAgent, { version: () => ({}) }) });
      const server = payments.tls.secure(http2.createSecureServer({ allowHTTP1: true }, handler), [ORDERS]);
      const serials = new Set<string>();
      server.on('secureConnection', (socket) => serials.add(socket.getPeerCertificate().serialNumber));
      const transport = { baseUrl: `https://127.0.0.1:${await listen(server)}`, httpVersion: version };
      const nodeOptions = orders.tls.clientOptions([PAYMENTS]);
      // The clock below jumps by minutes during a handshake.
      const connectTimeoutMs = 600 * MINUTE;
      const client = createClient(GuestAgent, createConnectTransport({ ...transport, nodeOptions, connectTimeoutMs }));

      const load = { isOn: true, calls: 0 };
      const callers = Array.from({ length: 4 }, async () => {
        for (; load.isOn; load.calls++) await client.version({});
      });
      const renewals = async (): Promise<void> => {
        for (let round = 1; round <= 3; round++) {
          await until(() => load.calls > 32 * round);
          await renew(payments, PAYMENTS);
          const svid = newSvid(ORDERS);
          await renew(orders, ORDERS, svid);
          // In steps, so that calls are under way whenever a timer fires.
          for (const end = Date.now() + 30 * MINUTE; Date.now() < end || !serials.has(svid.serial); pass(3 * MINUTE)) {
            const { calls } = load;
            await until(() => load.calls > calls);
          }
        }
      };
      await Promise.race([renewals(), ...callers]).finally(() => (load.isOn = false));
      await Promise.all(callers);
      expect(serials.size).toBeGreaterThanOrEqual(3);
    },
  );

  it('of HTTP/1.1 serves the next call too', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const { server, port } = await serve(HTTPS, payments.tls, [ORDERS]);
    const handshake = vi.fn();
    server.on('secureConnection', handshake);
    for (let call = 0; call < 3; call++) {
      await HTTPS.call(orders.tls, [PAYMENTS], port);
      await until(() => Object.keys(orders.tls.clientOptions([PAYMENTS]).agent.freeSockets).length > 0);
    }
    expect(handshake).toHaveBeenCalledOnce();
  });

  it('of HTTP/1.1 leaves the pool at once when it is retired', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const { port } = await serve(HTTPS, payments.tls, [ORDERS]);
    const { agent } = orders.tls.clientOptions([PAYMENTS]);
    await HTTPS.call(orders.tls, [PAYMENTS], port);
    await until(() => Object.keys(agent.freeSockets).length > 0);
    pass(31 * MINUTE);
    expect(Object.keys(agent.freeSockets)).toEqual([]);
  });

  it('of HTTP/2 is closed by the client first, and its open call finishes', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const server = payments.tls.secure(http2.createSecureServer(), [ORDERS]);
    const session = http2.connect(`https://127.0.0.1:${await listen(server)}`, orders.tls.clientOptions([PAYMENTS]));
    await once(session, 'remoteSettings');
    const answer = text(session.request());
    pass(30 * MINUTE);
    const [, response] = await once(server, 'request');
    pass(MINUTE);
    expect(session.closed).toBe(true);
    response.end('done');
    expect(await answer).toBe('done');
  });

  it('of another client is asked to close before its certificate ends', async () => {
    const { tls } = await application(PAYMENTS);
    const options = { ...newSvid(ORDERS).pem, rejectUnauthorized: false };
    const [first, second] = [await serve(HTTPS, tls, [ORDERS]), await serve(HTTP2, tls, [ORDERS])];
    const agent = new https.Agent({ ...options, keepAlive: true });
    cleanups.push(() => agent.destroy());
    const session = http2.connect(`https://127.0.0.1:${second.port}`, options);
    await Promise.all([get(first.port, { agent }), text(session.request())]);
    const goaway = once(session, 'goaway');
    pass(46 * MINUTE);
    const [response] = await once(https.get(`https://127.0.0.1:${first.port}`, { agent }), 'response');
    expect([response.resume().headers.connection, (await goaway)[0]]).toEqual(['close', 0]);
  });
});
