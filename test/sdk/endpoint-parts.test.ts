// What only the process of the endpoint can see: vectors, clocks, options and other servers.
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { connect, createServer, type IncomingHttpHeaders } from 'node:http2';
import { type AddressInfo, connect as connectTcp } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { expect, it, onTestFinished, vi } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { SiteKeys } from '../../sdk/typescript/src/site-keys.ts';
import { takePlace } from '../../sdk/typescript/src/site-places.ts';
import { siteStatement } from '../../sdk/typescript/src/site-statement.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { type EndpointReply, newSiteChallenge, startHeldAgent, statementIn } from '../support/sdk/endpoints.ts';
import { scratchFolder } from '../support/sdk/svid-agent.ts';
import { until } from '../support/sdk/tls-protocols.ts';
import { identityOf } from '../support/verifier/sites.ts';

const VECTORS = JSON.parse(readFileSync(new URL('../vectors/site-statement.json', import.meta.url), 'utf8')) as {
  keys: string[];
  challenges: string[];
  reportData: string;
  paths: string[][];
}[];

/** Returns the function that moves the monotonic clock on. */
function ownClock(): (ms: number) => void {
  const now = performance.now.bind(performance);
  let ahead = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => now() + ahead);
  return (ms) => void (ahead += ms);
}

async function overHttp2(socket: string): Promise<(query: string) => Promise<EndpointReply['json']>> {
  const server = createServer(new DstackClient(socket).attestationEndpoint()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  onTestFinished(() => (session.destroy(), void server.close()));
  return async (query) => {
    const stream = session.request({ ':path': `/attestation${query}` });
    const [headers] = (await once(stream, 'response')) as [IncomingHttpHeaders];
    expect(headers).toMatchObject({ ':status': 200, 'cache-control': 'no-store' });
    return (await json(stream)) as EndpointReply['json'];
  };
}

it('makes the statements of the vectors', () => {
  for (const { keys, challenges, reportData, paths } of VECTORS) {
    const statement = siteStatement(keys, challenges);
    expect(statement.reportData).toBe(reportData);
    for (const [index, path] of paths.entries())
      expect(statement.siteOf(index)).toEqual({ keys, size: challenges.length, index, path });
  }
});

it('serves HTTP/2, and two endpoints of a process have one quote in progress', async () => {
  const agent = await startHeldAgent();
  const asks = [await overHttp2(agent.socket), await overHttp2(agent.socket)];
  const challenge = newSiteChallenge();
  const replies = Promise.all(asks.map((ask) => ask(`?challenge=${challenge}`)));
  await until(() => agent.calls.length > 0);
  const own = new DstackClient(agent.socket).attest('own');
  await until(() => agent.calls.length > 1);
  agent.release('always');
  await own;
  for (const reply of await replies) expect(reply.attestation).toBe(statementIn({ json: reply, text: '' }, challenge));
  expect(agent.calls.map((call) => call['report_data']?.length)).toEqual([128, 6, 128]);
});

it('answers 16 pipelined requests at a time, and ends a connection with more', async () => {
  const agent = await startHeldAgent();
  agent.release('always');
  const server = createHttpServer(new DstackClient(agent.socket).attestationEndpoint()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connectTcp((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => undefined);
  onTestFinished(() => (socket.destroy(), void server.close()));
  let received = '';
  socket.on('data', (chunk) => (received += String(chunk)));
  const answers = (): number => received.split('"age_seconds"').length - 1;
  const request = 'GET /attestation HTTP/1.1\r\nHost: site\r\n\r\n';
  for (const total of [16, 32]) {
    socket.write(request.repeat(16));
    await until(() => answers() === total);
  }
  socket.write(request.repeat(17));
  await until(() => socket.closed);
  expect(answers()).toBe(32);
});

it('makes new recent evidence after a minute', async () => {
  const agent = await startHeldAgent();
  agent.release('always');
  const [ask, pass] = [await overHttp2(agent.socket), ownClock()];
  const { attestation } = await ask('');
  pass(30_000);
  expect(await ask('')).toMatchObject({ attestation, age_seconds: expect.toSatisfy((age) => age >= 30) });
  pass(30_000);
  expect((await ask('')).attestation).not.toBe(attestation);
});

it.each([
  [0, true],
  [601_000, false],
])('after a quiet day, a key that was replaced %d ms ago is listed: %s', async (ago, isListed) => {
  const [file, pass] = [join(scratchFolder(), 'site.pem'), ownClock()];
  const [old, renewed] = [identityOf('old'), identityOf('renewed')];
  writeFileSync(file, old.cert);
  const keys = new SiteKeys([file]);
  await keys.list(expect.fail);
  pass(86_400_000);
  writeFileSync(file, renewed.cert);
  vi.spyOn(Date, 'now').mockReturnValue(Date.now() + ago);
  expect(await keys.list(expect.fail)).toEqual([renewed, ...(isListed ? [old] : [])].map((one) => hex(one.keyHash)));
  pass(600_000);
  expect(await keys.list(expect.fail)).toEqual([hex(renewed.keyHash)]);
});

it('counts a /64 of IPv6 as one address, and has 4,096 places', () => {
  const places: ((() => void) | null)[] = [];
  const take = (address: string): boolean => places[places.push(takePlace(address)) - 1] !== null;
  onTestFinished(() => places.forEach((giveBack) => giveBack?.()));
  for (let i = 0; i < 2048; i++) take(`2001:db8::${i}`);
  expect(['2001:db8:0:0:1:2:3:4', '2001:db8::1:0:0:0:1%eth0', '::1'].map(take)).toEqual([false, true, true]);
  const granted = Array.from({ length: 2100 }, (_, i) => take(`::ffff:10.0.${i >> 8}.${i & 255}`));
  expect(granted.filter(Boolean)).toHaveLength(2046);
});

it('refuses options that would lose the keys, and repeats no value', () => {
  const client = new DstackClient('/unused.sock');
  const { key } = identityOf('site');
  const wrong = [{ certificate: 'a' }, { cert: 'a' }, ['a'], 'a', ...[[key], [undefined], '', null].map(asOption)];
  for (const options of wrong) expect(() => client.attestationEndpoint(options as object)).toThrow(TypeError);
  expect(() => client.attestationEndpoint({ certificates: key })).toThrow(/^[^-]*$/);
});

function asOption(certificates: unknown): object {
  return { certificates };
}
