// A database that is full, locked or silent.
import { once } from 'node:events';
import { copyFileSync, readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Client } from 'pg';
import { expect, it, onTestFinished, vi } from 'vitest';
import { connectToPrimary } from '../../src/policy-service/database/connection.ts';
import { readDatabaseUrl } from '../../src/policy-service/database/database-url.ts';
import { issueCertificate } from '../support/deploy/policy-certificates.ts';
import { scratch } from '../support/native/addon.ts';
import { pgbouncer } from '../support/pgbouncer.ts';
import { postgres } from '../support/postgres.ts';
import { tcpBalancer } from '../support/tcp-balancer.ts';
import { edit, openDatabase, storeOf } from '../support/unkind-database.ts';

vi.setConfig({ testTimeout: 180_000 });
const SOON = { timeout: 30_000 };
const SESSIONS = `SELECT pid FROM pg_stat_activity WHERE usename = 'service'`;

/** @returns makes every connection a minute older */
function ageing(): () => void {
  const now = performance.now.bind(performance);
  let ahead = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => now() + ahead);
  return () => void (ahead += 60_000);
}

/** Another application's session, until the test ends. null if it gets no slot. */
async function neighbour(url: string): Promise<Client | null> {
  const client = new Client(url).on('error', () => undefined);
  onTestFinished(() => client.end());
  return client.connect().then(
    () => client,
    () => null,
  );
}

it('a service keeps its connection while the server, the role, the database or a pooler has no slot', async (context) => {
  const { server } = await openDatabase(context);
  await server.configure({ max_connections: '8' });
  await edit(server.url('keeper'));
  const age = ageing();
  const outlasts = async (store: ReturnType<typeof storeOf>): Promise<void> => {
    const [session, told] = [server.sql(SESSIONS), store.warnings.length];
    age();
    do expect(await store.revision()).toBe(1);
    while (await delay(20, store.warnings.length === told));
    expect(store.warnings.slice(told)).toEqual([expect.stringContaining('the old one stays in use')]);
    await expect.poll(() => server.sql(SESSIONS), SOON).toBe(session);
    expect(await store.revision()).toBe(1);
  };
  const store = storeOf(server.url('service'));
  expect(await store.revision()).toBe(1);
  for (const limited of ['ROLE service', 'DATABASE policy']) {
    server.sql(`ALTER ${limited} CONNECTION LIMIT 1`);
    await outlasts(store);
    server.sql(`ALTER ${limited} CONNECTION LIMIT -1`);
  }
  const others: Client[] = [];
  for (let other; (other = await neighbour(server.url('stranger')));) others.push(other);
  await outlasts(store);
  await Promise.all(others.map((other) => other.end()));

  const old = server.sql(SESSIONS);
  age();
  expect(await store.revision()).toBe(1);
  await expect.poll(() => server.sql(SESSIONS).split('\n'), SOON).not.toContain(old);

  // One pooler refuses a second client, and the other lets it wait.
  for (const limit of ['max_client_conn', 'default_pool_size']) {
    const url = await pgbouncer(context, server, { pool_mode: 'session', [limit]: 1 });
    const pooled = storeOf(url('service'));
    await expect.poll(pooled.revision, SOON).toBe(1);
    await outlasts(pooled);
  }
});

it('an old connection is still replaced by one to the new primary', async (context) => {
  const [former, present] = [await postgres(context), await postgres(context)];
  for (const server of [former, present, present]) await edit(server.url());
  const { host } = new URL(await tcpBalancer((count) => (count === 0 ? former : present).port));
  const [age, store] = [ageing(), storeOf(`postgresql://postgres@${host}/policy`)];
  expect(await store.revision()).toBe(1);
  age();
  await expect.poll(store.revision, SOON).toBe(2);
});

it('an old connection outlasts a refused login, but not the CA that has vouched for it', async (context) => {
  const [{ server }, cwd] = [await openDatabase(context), await scratch()];
  issueCertificate(cwd);
  const copied = (name: string): string =>
    server.file(name, readFileSync(join(cwd, 'policy-server/service', name), 'utf8'));
  await server.configure({ ssl: 'on', ssl_cert_file: copied('cert.pem'), ssl_key_file: copied('key.pem') });
  await edit(server.url('keeper'));
  const [age, store] = [ageing(), storeOf(`${server.url('service')}?sslmode=verify-full&sslrootcert=${cwd}/pins.pem`)];
  expect(await store.revision()).toBe(1);
  server.sql('ALTER ROLE service NOLOGIN');
  age();
  expect(await store.revision()).toBe(1);
  await expect.poll(() => store.warnings.join(), SOON).toContain('the old one stays in use');
  expect(await store.revision()).toBe(1);
  copyFileSync(join(cwd, 'secrets/policy-ca/spare-ca.pem'), join(cwd, 'pins.pem'));
  age();
  await expect.poll(store.revision, SOON).toContain('certificate');
});

it('a locked table costs the service neither its connection nor further slots', async (context) => {
  const { server } = await openDatabase(context);
  await edit(server.url('keeper'));
  const store = storeOf(server.url('service'));
  expect(await store.revision()).toBe(1);
  const [session, locker] = [server.sql(SESSIONS), await neighbour(server.url())];
  await locker?.query('BEGIN; LOCK dstack_policy');
  expect(await store.revision()).toContain('cannot be used');
  expect(server.sql(`${SESSIONS} AND wait_event_type = 'Lock'`)).toBe('');
  await locker?.query('COMMIT');
  await expect.poll(store.revision, SOON).toBe(1);
  expect(server.sql(SESSIONS)).toBe(session);
});

it('the time limit of an edit ends its wait for a missing standby, also behind a pooler', async (context) => {
  const { server, as } = await openDatabase(context);
  as('editor', 'CREATE TABLE edits ()');
  server.sql(`ALTER ROLE editor SET client_min_messages = error; ALTER ROLE editor SET synchronous_commit = off`);
  await server.configure({ synchronous_standby_names: '*' });
  const pooled = await pgbouncer(context, server, { pool_mode: 'transaction' });
  const socket = `postgresql://editor@/policy?host=${server.folder}&port=${server.port}`;
  for (const url of [server.url('editor'), socket, pooled('editor')]) {
    const connection = await connectToPrimary(readDatabaseUrl(url));
    const { warning } = await connection
      .change('INSERT INTO public.edits DEFAULT VALUES', 1_000)
      .finally(connection.close);
    expect(warning).toContain('canceling wait for synchronous replication');
    expect(server.sql(`SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)).toBe('');
  }
});

it('once its database is known to be silent, a service refuses without waiting for it', async (context) => {
  const server = await postgres(context);
  await edit(server.url());
  const sockets: Socket[] = [];
  let isSilent = false;
  const relay = createServer((client) => {
    sockets.push(client.on('error', () => undefined));
    if (!isSilent) client.pipe(connect(server.port, '127.0.0.1').on('error', () => undefined)).pipe(client);
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    relay.close();
    for (const socket of sockets) socket.destroy();
  });
  const store = storeOf(`postgresql://postgres@127.0.0.1:${(relay.address() as AddressInfo).port}/policy`);
  expect(await store.revision()).toBe(1);
  isSilent = true;
  sockets[0]?.unpipe();
  const refusal = expect.stringContaining('cannot be used');
  expect(await Promise.all([store.revision(), store.revision()])).toEqual([refusal, refusal]);
  // Callers who had waited for an attempt would need one attempt each.
  for (let count = 0; count < 8; count++) expect(await delay(100).then(store.revision)).toEqual(refusal);
  expect(sockets.length).toBeLessThan(6);
  isSilent = false;
  await expect.poll(store.revision, SOON).toBe(1);
});
