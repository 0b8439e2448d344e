import { createPrivateKey, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { Agent, createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { inspect } from 'node:util';
import knex from 'knex';
import pg from 'pg';
import { Sequelize } from 'sequelize';
import * as undici from 'undici';
import { afterEach, describe, expect, it, onTestFinished, type TestContext, vi } from 'vitest';
import type { PostgresServer } from '../../bench/postgres-server.ts';
import type { MutualTls, Pem } from '../../sdk/typescript/src/index.ts';
import { postgres } from '../support/postgres.ts';
import { failuresAcrossRenewals, FAKED, renew, serialOf } from '../support/sdk/renewals.ts';
import { application, CA, newCa, ORDERS, PAYMENTS, STRANGER } from '../support/sdk/svid-agent.ts';
import { get, HTTPS, serve, until } from '../support/sdk/tls-protocols.ts';

/** A PostgreSQL server with the certificates of `tls`, which admits the application ORDERS as the user `postgres`. */
async function database(context: TestContext, tls: MutualTls): Promise<PostgresServer> {
  const server = await postgres(context);
  tls.watchPem(({ key, cert, ca }) => {
    server.file('svid.pem', key + cert);
    server.file('bundle.pem', ca);
    server.sql('SELECT pg_reload_conf()');
  });
  await server.configure({
    ssl: 'on',
    ssl_cert_file: `${server.folder}/svid.pem`,
    ssl_key_file: `${server.folder}/svid.pem`,
    ssl_ca_file: `${server.folder}/bundle.pem`,
    hba_file: server.file('hba.conf', 'local all all trust\nhostssl all all all cert map=applications\n'),
    ident_file: server.file('ident.conf', `applications ${ORDERS} postgres\n`),
  });
  return server;
}

function pool({ port }: PostgresServer, tls: MutualTls, options: pg.PoolConfig = {}): pg.Pool {
  const ssl = tls.connectOptions([PAYMENTS]);
  const made = new pg.Pool({ host: '127.0.0.1', port, user: 'postgres', database: 'policy', ssl, ...options });
  onTestFinished(() => made.end());
  return made;
}

afterEach(() => void vi.useRealTimers());

describe('pg with connectOptions', () => {
  it('loses no query through three renewals', async (context) => {
    vi.useFakeTimers(FAKED);
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const clients = pool(await database(context, payments.tls), orders.tls, { maxLifetimeSeconds: 900 });
    const serials = new Set<bigint>();
    const failures = await failuresAcrossRenewals([payments, orders], async () => {
      const { rows } = await clients.query('SELECT client_serial FROM pg_stat_ssl WHERE pid = pg_backend_pid()');
      serials.add(BigInt(rows[0].client_serial));
    });
    expect(failures).toEqual([]);
    expect([serials.size, [...serials].at(-1)]).toEqual([4, BigInt(`0x${serialOf(orders)}`)]);
  });

  it('refuses a third application as the server', async (context) => {
    vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
    vi.spyOn(process, 'emitWarning').mockReturnValue();
    const [stranger, orders] = [await application(STRANGER), await application(ORDERS)];
    const clients = pool(await database(context, stranger.tls), orders.tls);
    await expect(clients.query('SELECT 1')).rejects.toMatchObject({ code: 'PEER_REFUSED' });
    orders.tls.close();
    await expect(clients.query('SELECT 1')).rejects.toMatchObject({ code: 'NOT_READY' });
  });

  it('is refused as a third application by a server that maps names', async (context) => {
    const [payments, stranger] = [await application(PAYMENTS), await application(STRANGER)];
    const clients = pool(await database(context, payments.tls), stranger.tls);
    await expect(clients.query('SELECT 1')).rejects.toMatchObject({ code: '28000' });
  });
});

type Ssl = ReturnType<MutualTls['connectOptions']>;
const SERIAL = 'SELECT client_serial FROM pg_stat_ssl WHERE pid = pg_backend_pid()';

/** Each gives the rows of SERIAL, on a new connection for every call. */
const COPYING: Record<string, (port: number, ssl: Ssl) => () => Promise<unknown>> = {
  Sequelize(port, ssl) {
    const place = { host: '127.0.0.1', port, username: 'postgres', database: 'policy' };
    const client = new Sequelize({
      dialect: 'postgres',
      ...place,
      dialectOptions: { ssl },
      // With room for a second connection, the pool sometimes opens a spare one, which outlives its certificate.
      pool: { max: 1, maxUses: 1 },
      logging: false,
    });
    onTestFinished(() => client.close());
    return async () => (await client.query(SERIAL))[0];
  },
  Knex(port, ssl) {
    const connection = { host: '127.0.0.1', port, user: 'postgres', database: 'policy', ssl };
    const client = knex({ client: 'pg', connection, log: { warn() {} } });
    onTestFinished(() => client.destroy());
    return async () => {
      const { rows } = await client.raw(SERIAL);
      await client.destroy();
      client.initialize();
      return rows;
    };
  },
};

describe('a library that copies connectOptions', () => {
  it.for(Object.keys(COPYING))("%s works past a certificate's end, and refuses a wrong peer", async (name, context) => {
    vi.useFakeTimers({ toFake: ['Date'] });
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const { port } = await database(context, payments.tls);
    const [query, queryStranger] = [PAYMENTS, STRANGER].map((peer) =>
      COPYING[name]?.(port, orders.tls.connectOptions([peer])),
    );
    const rows = () => [{ client_serial: String(BigInt(`0x${serialOf(orders)}`)) }];
    expect(await query?.()).toEqual(rows());
    await renew(orders, { lifetime: 60 });
    expect(await query?.()).toEqual(rows());
    vi.advanceTimersByTime(61_000);
    await renew(orders);
    expect(await query?.()).toEqual(rows());
    await expect(queryStranger?.()).rejects.toThrow('is not among the peers');
  });

  it("undici works past a certificate's end, and refuses a wrong peer", async () => {
    vi.useFakeTimers({ toFake: ['Date'] });
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS, { lifetime: 60 })];
    const { port } = await serve(HTTPS, payments.tls, [ORDERS]);
    const [call, callStranger] = [PAYMENTS, STRANGER].map((peer) => {
      const dispatcher = new undici.Agent({ connect: orders.tls.connectOptions([peer]), pipelining: 0 });
      onTestFinished(() => dispatcher.destroy());
      return async () => (await undici.request(`https://127.0.0.1:${port}`, { dispatcher })).body.text();
    });
    expect(await call?.()).toBe(ORDERS);
    vi.advanceTimersByTime(61_000);
    await renew(orders);
    expect(await call?.()).toBe(ORDERS);
    await expect(callStranger?.()).rejects.toMatchObject({ code: 'PEER_REFUSED' });
  });
});

describe('connectOptions', () => {
  it.each([true, false])('check each peer anew in a shared agent with keepAlive %s', async (keepAlive) => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const { port } = await serve(HTTPS, payments.tls, [ORDERS]);
    const agent = new Agent({ keepAlive });
    const call = (peer: string): Promise<string> => get(port, { agent, ...orders.tls.connectOptions([peer]) });
    expect([await call(PAYMENTS), await call(PAYMENTS)]).toEqual([ORDERS, ORDERS]);
    await expect(call(STRANGER)).rejects.toMatchObject({ code: 'PEER_REFUSED' });
  });

  it('resume no session, because Node would not check its server', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    // Unlike a server of `secure`, this one offers to resume.
    const server = createServer(payments.svid.pem, ({ socket }, response) =>
      response.end(`resumed: ${(socket as TLSSocket).isSessionReused()}`),
    );
    onTestFinished(() => void server.close());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const { port } = server.address() as AddressInfo;
    const twice = async (agent: Agent) => [await get(port, { agent }), await get(port, { agent })];
    const options = orders.tls.connectOptions([PAYMENTS]);
    expect(await twice(new Agent(options))).toEqual(['resumed: false', 'resumed: false']);
    const dispatcher = new undici.Agent({ connect: options, pipelining: 0 });
    const byUndici = async () => (await undici.request(`https://127.0.0.1:${port}`, { dispatcher })).body.text();
    expect([await byUndici(), await byUndici()]).toEqual(['resumed: false', 'resumed: false']);
    const { session: _, ...others } = options as typeof options & { session: undefined };
    const resuming = { ...others, maxCachedSessions: 1 };
    expect(await twice(new Agent(resuming))).toEqual(['resumed: false', 'resumed: true']);
  });

  it('need a peer', async () => {
    const { tls } = await application(ORDERS);
    expect(() => tls.connectOptions([undefined])).toThrow('peers[0] is missing');
  });
});

describe('the PEM', () => {
  it('is a pair with its CAs, also in a copy, and no log shows the key', async () => {
    const { tls, svid } = await application(ORDERS);
    const { key, cert, ca } = { ...tls.pem() };
    expect([cert, ca]).toEqual([svid.pem.cert, svid.pem.ca]);
    expect(new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))).toBe(true);
    const all = [tls, tls.pem(), tls.connectOptions([PAYMENTS])];
    const deep = { depth: null, showHidden: true };
    const logs = [JSON.stringify(all), inspect(all, { ...deep, getters: true })];
    logs.push(inspect(all, { ...deep, customInspect: false }));
    expect(logs.join()).not.toContain('PRIVATE KEY');
    tls.close();
    expect(() => tls.pem()).toThrow(expect.objectContaining({ code: 'NOT_READY' }));
  });

  it('is told at once and at each change, until the watch is ended', async () => {
    const orders = await application(ORDERS);
    const told: Pem[] = [];
    const unwatch = orders.tls.watchPem((pem) => told.push(pem));
    expect(told).toHaveLength(1);
    orders.agent.send(orders.svid);
    await renew(orders, { bundle: [CA, newCa()] });
    await until(() => told.length > 1);
    expect(told.map(({ ca }) => ca.match(/BEGIN/g)?.length)).toEqual([1, 2]);
    unwatch();
    await renew(orders);
    expect(told).toHaveLength(2);
  });
});
