// createVerifiedFetch, over real TLS connections and with a real agent's evidence.
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer as createPlainServer } from 'node:http';
import { createServer } from 'node:https';
import { connect, createServer as createTcpServer } from 'node:net';
import type { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { Server } from 'node:tls';
import { afterEach, expect, it, vi } from 'vitest';
import { createVerifiedFetch, type VerifiedFetchOptions, verifyUrl } from '../../src/verifier/library.ts';
import { libraryOptions, startMachine, type VerifiableMachine } from '../support/cli/machines.ts';
import { listen, until } from '../support/sdk/tls-protocols.ts';
import { type Identity, identityOf, statementOf } from '../support/verifier/sites.ts';

const [OWN, RENEWED, PROXY] = [identityOf('site'), identityOf('renewed'), identityOf('proxy')];
const SECRET = { method: 'POST', headers: { authorization: 'secret' }, body: 'secret' };
const failed = (code: string) => ({ name: 'TypeError', message: 'fetch failed', cause: { code } });

afterEach(() => void vi.useRealTimers());

/** Answers `/attestation` with the machine's evidence for `named`, `/to?<url>` with a redirect, and echoes the rest. */
async function startSite(machine: VerifiableMachine, identity: Identity, named = [identity]) {
  const server = createServer(identity, async (request, response) => {
    const { pathname, search, searchParams } = new URL(request.url ?? '', 'https://site');
    if (pathname === '/attestation') {
      if (site.refusals-- > 0) return response.writeHead(429).end();
      site.verifications++;
      site.beforeEvidence();
      response.shouldKeepAlive = site.keepsConnections;
      return response.end(JSON.stringify(await statementOf(machine, searchParams.get('challenge') ?? '', site.named)));
    }
    site.served.push(pathname);
    if (pathname === '/to') return response.writeHead(307, { location: search.slice(1) }).end();
    return response.writeHead(200, pathname === '/close' ? { connection: 'close' } : {}).end(await text(request));
  });
  server.on('secureConnection', (socket) => {
    site.connections++;
    socket.on('data', (chunk: Buffer) => (site.received += chunk.toString('latin1')));
  });
  const port = await listen(server);
  const site = {
    port,
    url: `https://127.0.0.1:${port}`,
    named,
    keepsConnections: true,
    /** So many requests for evidence are told to come again. */
    refusals: 0,
    verifications: 0,
    connections: 0,
    served: [] as string[],
    /** Every byte that TLS has delivered. */
    received: '',
    beforeEvidence() {},
    use(other: Identity, keys = [other]) {
      server.setSecureContext(other);
      site.named = keys;
    },
  };
  return site;
}

function forward(socket: Duplex, port: number): void {
  const target = connect(port, '127.0.0.1');
  for (const end of [socket, target]) end.on('error', () => undefined);
  socket.pipe(target).pipe(socket);
}

function argumentsFor(machine: VerifiableMachine, changes: object = {}) {
  const composeHashes = [createHash('sha256').update(readFileSync(machine.composeFile)).digest('hex')];
  const { at: _, ...options } = libraryOptions(machine);
  const file = JSON.stringify({ version: 1, composeHashes, osImages: [machine.osImage], ...changes });
  return [file, { ...options, accept: ['simulated'] }] as const;
}

async function start() {
  const machine = await startMachine('tdx');
  const site = await startSite(machine, OWN);
  return { machine, site, fetch: createVerifiedFetch(site.url, ...argumentsFor(machine)) };
}

it('verifies once for concurrent first calls, and then reuses a connection', async () => {
  const { site, fetch } = await start();
  expect(site.connections).toBe(0);
  const bodies = Array.from({ length: 20 }, (_, index) => String(index));
  const post = async (body: string) => (await fetch(site.url, { method: 'POST', body })).text();
  expect(await Promise.all(bodies.map(post))).toEqual(bodies);
  const { connections } = site;
  expect([await post('again'), site.verifications, site.connections]).toEqual(['again', 1, connections]);
});

it('loses no request across renewals with new keys', async () => {
  const { site, fetch } = await start();
  let isOver = false;
  const callers = ['/', '/close', '/close', '/close'].map(async (path) => {
    const isOpen = () => !isOver;
    while (isOpen()) expect(await (await fetch(site.url + path, SECRET)).text()).toBe('secret');
  });
  const renewals = async () => {
    for (const [count, identity] of [OWN, RENEWED, identityOf('third')].entries()) {
      site.use(identity);
      await until(() => site.verifications > count);
      const served = site.served.filter((path) => path === '/close').length;
      await until(() => site.served.filter((path) => path === '/close').length > served + 6);
    }
    isOver = true;
  };
  await Promise.all([...callers, renewals()]);
  expect(site.verifications).toBe(3);
});

it('survives a renewal between the handshake and the evidence', async () => {
  const { site, fetch } = await start();
  site.beforeEvidence = () => site.use(RENEWED);
  expect([await (await fetch(site.url, SECRET)).text(), site.verifications]).toEqual(['secret', 2]);
});

it('sends no byte to a proxy that forwards the evidence, also after a verdict, and recovers', async () => {
  const { site, fetch } = await start();
  const stream = (): RequestInit => ({ ...SECRET, body: new Blob(['secret']).stream(), duplex: 'half' });
  for (const request of [SECRET, stream()]) {
    site.use(PROXY, [OWN]);
    site.received = '';
    await expect(fetch(`${site.url}/secret`, request)).rejects.toMatchObject(failed('CONNECTION_NOT_ATTESTED'));
    expect(site.received).toMatch(
      /^GET \/attestation\?challenge=\w+ HTTP\/1.1(\r\n(Host|User-Agent|Connection|Content-Length): .*)+\r\n\r\n$/,
    );
    site.use(OWN);
    expect(await (await fetch(`${site.url}/close`, SECRET)).text()).toBe('secret');
  }
});

it('sends nothing to a machine with other code, to one that names no key, or to none', async () => {
  const { machine, site, fetch } = await start();
  const other = createVerifiedFetch(site.url, ...argumentsFor(machine, { composeHashes: ['00'.repeat(32)] }));
  await expect(other(site.url, SECRET)).rejects.toMatchObject(failed('COMPOSE_HASH_MISMATCH'));
  site.use(OWN, []);
  await expect(fetch(site.url, SECRET)).rejects.toMatchObject(failed('CONNECTION_NOT_ATTESTED'));
  expect(site.received).not.toContain('secret');
  const url = `https://127.0.0.1:${await listen(createTcpServer((socket) => socket.destroy()) as Server)}`;
  await expect(createVerifiedFetch(url, ...argumentsFor(machine))(url)).rejects.toMatchObject(failed('UNAVAILABLE'));
});

async function startBalancer(count: number) {
  const machine = await startMachine('tdx');
  const sites = await Promise.all(
    Array.from({ length: count }, (_, at) => startSite(machine, identityOf(`site ${at}`))),
  );
  let turn = 0;
  const balancer = createTcpServer((socket) => forward(socket, Number(sites[turn++ % count]?.port)));
  const url = `https://127.0.0.1:${await listen(balancer as Server)}`;
  const total = (key: 'verifications' | 'connections') => sites.reduce((sum, site) => sum + site[key], 0);
  return { url, sites, total, fetch: createVerifiedFetch(url, ...argumentsFor(machine)) };
}

it('behind a balancer with 16 instances, the first request needs one quote, and each instance one', async () => {
  const { url, sites, total, fetch } = await startBalancer(16);
  expect(await (await fetch(`${url}/close`, SECRET)).text()).toBe('secret');
  expect([total('verifications'), total('connections')]).toEqual([1, 1]);
  for (let count = 1; count < 32; count++) await (await fetch(`${url}/close`)).text();
  expect(sites.map(({ verifications, served }) => [verifications, served.length])).toEqual(sites.map(() => [1, 2]));
});

it('behind that balancer, concurrent first requests keep their connections', async () => {
  const { url, total, fetch } = await startBalancer(16);
  const bodies = await Promise.all(Array.from({ length: 48 }, async () => (await fetch(url, SECRET)).text()));
  expect([new Set(bodies), total('verifications'), total('connections')]).toEqual([new Set(['secret']), 16, 48]);
});

it('finds the verified instance again if it closes the connection after the evidence', async () => {
  const { url, sites, total, fetch } = await startBalancer(16);
  for (const site of sites) site.keepsConnections = false;
  expect([await (await fetch(url, SECRET)).text(), total('verifications')]).toEqual(['secret', 1]);
  expect(sites.filter(({ received }) => received !== '')).toEqual([sites[0]]);
});

it('asks the same instance again when it was busy', async () => {
  const { url, sites, total, fetch } = await startBalancer(16);
  for (const site of sites) site.refusals = 1;
  expect([await (await fetch(url, SECRET)).text(), total('connections')]).toEqual(['secret', 1]);
});

it('goes through the tunnel of HTTPS_PROXY', async () => {
  const { site, fetch } = await start();
  const targets: unknown[] = [];
  const proxy = createPlainServer().on('connect', ({ url }, socket) => {
    targets.push(url);
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    forward(socket, site.port);
  });
  vi.stubEnv('HTTPS_PROXY', `http://127.0.0.1:${await listen(proxy as unknown as Server)}`);
  expect(await (await fetch(site.url, SECRET)).text()).toBe('secret');
  expect(targets).toEqual([`127.0.0.1:${site.port}`]);
});

it('follows redirects within the origin, and contacts no other', async () => {
  const { machine, site, fetch } = await start();
  const response = await fetch(`${site.url}/to?/there`, SECRET);
  expect([response.url, await response.text()]).toEqual([`${site.url}/there`, 'secret']);
  // Not even one with the same key.
  const other = await startSite(machine, OWN);
  for (const url of [other.url, `${site.url}/to?${other.url}`, site.url.replace('https', 'http')])
    await expect(fetch(url, SECRET)).rejects.toMatchObject(failed('PEER_REFUSED'));
  expect(other.connections).toBe(0);
});

it('verifies again after an hour, also with an open connection', async () => {
  vi.useFakeTimers({ toFake: ['Date'] });
  const { site, fetch } = await start();
  const verificationsAfter = async (minutes: number) => {
    vi.advanceTimersByTime(minutes * 60_000);
    await (await fetch(site.url)).text();
    return site.verifications;
  };
  expect([await verificationsAfter(0), await verificationsAfter(59), await verificationsAfter(1)]).toEqual([1, 1, 2]);
});

it('sends nothing once the collateral has ended within that hour', async () => {
  vi.useFakeTimers({ toFake: ['Date'] });
  const { machine, site, fetch } = await start();
  const end = Date.parse(String((await verifyUrl(site.url, ...argumentsFor(machine))).claims['validUntil']));
  vi.setSystemTime(end - 60_000);
  await (await fetch(site.url)).text();
  vi.setSystemTime(end + 60_000);
  await expect(fetch(site.url, SECRET)).rejects.toMatchObject({ cause: { code: expect.stringContaining('EXPIRED') } });
  expect(site.received).not.toContain('secret');
});

it('an abort during the verification ends only that call', async () => {
  const { site, fetch } = await start();
  const [controller, reason] = [new AbortController(), new Error('enough')];
  site.beforeEvidence = () => controller.abort(reason);
  const [aborted, other] = [fetch(site.url, { ...SECRET, signal: controller.signal }), fetch(site.url)];
  await expect(aborted).rejects.toBe(reason);
  expect([(await other).status, site.received.includes('secret')]).toEqual([200, false]);
});

it.each<[string, object, string]>([
  ['http://127.0.0.1:1', {}, 'must begin with https://'],
  ['127.0.0.1:1', {}, 'must begin with https://'],
  ['https://127.0.0.1:1', { fetch }, "would hide the server's key"],
  ['https://127.0.0.1:1', { accept: ['forwarded'] }, 'forwarded cannot be accepted'],
  ['https://127.0.0.1:1', { at: new Date() }, 'takes the present time'],
  ['https://127.0.0.1:1', { stric: true }, 'stric is not an option'],
])('refuses %s with %j at once', (url, options, reason) => {
  expect(() => createVerifiedFetch(url, { composeHash: '00'.repeat(32) }, options as VerifiedFetchOptions)).toThrow(
    expect.objectContaining({ code: 'USAGE', message: expect.stringContaining(reason) }),
  );
});
