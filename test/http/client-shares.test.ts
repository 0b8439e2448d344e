import { connect as connectHttp2 } from 'node:http2';
import type { ClientHttp2Session, Settings } from 'node:http2';
import { connect } from 'node:net';
import { gzipSync } from 'node:zlib';
import { afterEach, describe, expect, it, vi } from 'vitest';
import type { VerifiedAttestation } from '../../src/attestation/evidence/verified.ts';
import { unattested } from '../../src/http/caller/caller.ts';
import type { HandlerLimits, HandlerOptions } from '../../src/http/handler-options.ts';
import type { CallerIdentification } from '../../src/http/caller/peer-info.ts';
import type { ListenLimits, Listener } from '../../src/http/listen/listener.ts';
import { listenTcp } from '../../src/http/listen/tcp.ts';
import { GET_KEY_PATH, KEY, RawClient, handlerOf, placeOf, post } from '../support/http/fixture.ts';
import type { Behaviour } from '../support/http/fixture.ts';

const [HERE, ELSEWHERE] = ['127.0.0.1', '127.0.0.2'];
const KIB = 1024;

/** Ports of clients with evidence. */
const attested = new Set<number>();
const identify: CallerIdentification['identify'] = async ({ peer }) => {
  if (peer.kind !== 'tcp' || !attested.has(peer.port)) return unattested(peer);
  return Promise.resolve({ peer, evidence: { status: 'verified', verified: {} as VerifiedAttestation } });
};

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const clean of cleanups.splice(0).toReversed()) await clean();
  attested.clear();
});

/** With `wait` the handler never answers. */
const behaviour: Behaviour = (name) => (name === 'wait' ? new Promise(() => undefined) : KEY);

async function start(
  limits: Partial<HandlerLimits>,
  connections: Partial<ListenLimits> = {},
  options: Partial<HandlerOptions> = {},
): Promise<Listener> {
  const listener = await listenTcp(
    { host: '0.0.0.0', port: 0 },
    { handler: handlerOf({ limits, ...options }, behaviour), identify, limits: connections },
  );
  cleanups.push(() => listener.stop(0));
  return listener;
}

async function client(listener: Listener, from: string, evidence = false): Promise<RawClient> {
  const made = new RawClient(listener, from);
  cleanups.push(() => made.socket.destroy());
  await new Promise((resolve) => made.socket.once('connect', resolve));
  if (evidence) attested.add(made.socket.localPort ?? 0);
  return made;
}

const GET_KEY = post('/prpc/GetKey?json', '{"name":"a"}').join('');

/** Status of GetKey on a new connection. */
async function newCall(listener: Listener, from: string, evidence = false): Promise<number | undefined> {
  const made = (await client(listener, from, evidence)).send(GET_KEY);
  const [answer] = await made.answers(1);
  made.socket.destroy();
  return answer?.status;
}

/** Calls of all clients that one unattested client must not be able to block. */
async function everybodyElse(listener: Listener): Promise<readonly (number | undefined)[]> {
  return [
    await newCall(listener, ELSEWHERE),
    await newCall(listener, ELSEWHERE, true),
    await newCall(listener, HERE, true),
  ];
}

const SERVED = [200, 200, 200];

describe('one stranger does not keep others out', () => {
  it('with silent connections, nor closes those of attested callers', async () => {
    const listener = await start({}, { maxConnections: 32 });
    const kept = [
      (await client(listener, HERE, true)).send(GET_KEY),
      (await client(listener, ELSEWHERE)).send(GET_KEY),
    ];
    for (const one of kept) expect(await one.answers(1)).toHaveLength(1);
    const silent = await Promise.all(Array.from({ length: 100 }, () => client(listener, HERE)));
    expect(await everybodyElse(listener)).toEqual(SERVED);
    expect(await newCall(listener, HERE)).toBe(200);
    for (const one of kept) expect(await one.send(GET_KEY).answers(2)).toHaveLength(2);
    await expect.poll(() => silent.filter(({ closed }) => !closed).length).toBeLessThanOrEqual(8);
  });

  it('with requests whose bodies do not arrive', async () => {
    const listener = await start({ bufferedBodies: 512 * KIB });
    const unfinished = `${GET_KEY.slice(0, -1)}`;
    for (let at = 0; at < 40; at++) (await client(listener, HERE)).send(unfinished);
    await expect.poll(() => newCall(listener, HERE)).toBe(400);
    expect(await everybodyElse(listener)).toEqual(SERVED);
  });

  it('with large bodies', async () => {
    const listener = await start({ bufferedBodies: 512 * KIB });
    for (let at = 0; at < 10; at++)
      (await client(listener, HERE)).send(
        post('/prpc/SignCert?json', 'x'.repeat(120 * KIB))
          .join('')
          .slice(0, -1),
      );
    await expect.poll(() => newCall(listener, HERE)).toBe(400);
    expect(await everybodyElse(listener)).toEqual(SERVED);
  });

  it('with calls that take long', async () => {
    const listener = await start({ concurrentCalls: 16 });
    for (let at = 0; at < 20; at++)
      (await client(listener, HERE)).send(post('/prpc/GetKey?json', '{"name":"wait"}').join(''));
    await expect.poll(() => newCall(listener, HERE)).toBe(400);
    expect(await everybodyElse(listener)).toEqual(SERVED);
  });

  it('with gRPC requests that have no message', async () => {
    const listener = await start({ bufferedBodies: 512 * KIB });
    for (let at = 0; at < 3; at++) {
      const session = http2From(listener, HERE);
      for (let stream = 0; stream < 90; stream++) session.request(GRPC).on('error', () => undefined);
    }
    await expect.poll(() => grpc(http2From(listener, HERE))).toBe('reset');
    expect(await grpc(http2From(listener, ELSEWHERE))).toBe(200);
    const known = http2From(listener, HERE);
    await new Promise((resolve) => known.once('connect', resolve));
    attested.add(known.socket.localPort ?? 0);
    expect(await grpc(known)).toBe(200);
    expect(await everybodyElse(listener)).toEqual(SERVED);
  });
});

describe('a large body waits for the turn of its sender', () => {
  const large = `{"csr":"${'ab'.repeat(100 * KIB)}"}`;
  const [prpc, connectRpc] = ['/prpc/SignCert?json', '/dstack.kms.v1.KMS/SignCert'];

  it.each([
    ['over prpc', post(prpc, large)],
    ['over Connect', post(connectRpc, large, 'Content-Type: application/json')],
    [
      'compressed to few bytes',
      post(connectRpc, gzipSync(large), 'Content-Type: application/json', 'Content-Encoding: gzip'),
    ],
  ])('%s, and others are served meanwhile', async (_, request) => {
    const waiting: (() => void)[] = [];
    const senders = new Set<string>();
    const inTurn: HandlerOptions['inTurn'] = (sender, work) => {
      senders.add(sender);
      waiting.push(work);
    };
    const listener = await start({}, {}, { inTurn });
    const sent = [await client(listener, HERE), await client(listener, HERE, true), await client(listener, ELSEWHERE)];
    for (const each of sent) each.send(...request);
    await expect.poll(() => senders.size).toBe(3);
    expect(await everybodyElse(listener)).toEqual(SERVED);
    expect(sent.map(({ received }) => received)).toEqual(['', '', '']);
    const turns = setInterval(() => waiting.shift()?.(), 1);
    cleanups.push(() => clearInterval(turns));
    for (const each of sent) expect(await each.answers(1)).toMatchObject([{ status: 200 }]);
  });

  const padded = `{"name":"a"}${' '.repeat(60 * KIB)}`;
  async function withoutTurns(limits = {}) {
    const [turns, getKey] = [[] as (() => void)[], vi.fn(() => KEY)];
    const options: Partial<HandlerOptions> = {
      limits,
      inTurn: (_, work) => turns.push(work),
      inAttestedTurn: (_, work) => work(),
    };
    const listener = await listenTcp({ host: HERE, port: 0 }, { handler: handlerOf(options, getKey), identify });
    cleanups.push(() => listener.stop(0));
    return { listener, turns, getKey };
  }

  it('only until the deadline, and an attested caller waits behind no stranger', async () => {
    const { listener, turns, getKey } = await withoutTurns({ callMs: 50 });
    const request = post('/prpc/GetKey?json', padded);
    const stranger = (await client(listener, HERE)).send(...request);
    await stranger.answers(1);
    expect(stranger.received).toContain('too many large requests wait');
    turns[0]?.();
    expect(getKey).not.toHaveBeenCalled();
    expect(await (await client(listener, HERE, true)).send(...request).answers(1)).toMatchObject([{ status: 200 }]);
  });

  it('and is not decoded if its client has gone', async () => {
    const { listener, turns, getKey } = await withoutTurns();
    const { socket } = (await client(listener, HERE)).send(...post('/prpc/GetKey?json', padded));
    await expect.poll(() => turns.length).toBe(1);
    socket.resetAndDestroy();
    expect(await newCall(listener, HERE)).toBe(200);
    turns[0]?.();
    expect(getKey).toHaveBeenCalledOnce();
  });

  it('and is decoded within a turn after it was inflated', async () => {
    const { listener, turns, getKey } = await withoutTurns();
    const headers = ['Content-Type: application/json', 'Content-Encoding: gzip'];
    (await client(listener, HERE)).send(...post(GET_KEY_PATH, gzipSync(padded), ...headers));
    for (const calls of [0, 1]) {
      await expect.poll(() => turns.length).toBe(1);
      turns.pop()?.();
      // The pause after a turn counts the promise jobs too.
      await new Promise((resolve) => process.nextTick(resolve));
      expect(getKey).toHaveBeenCalledTimes(calls);
    }
  });
});

it('a client that sends requests by the thousand ahead of their answers is disconnected', async () => {
  let called = 0;
  const handler = handlerOf({}, () => (called++, KEY));
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler });
  cleanups.push(() => listener.stop(0));
  await (await client(listener, HERE)).send(GET_KEY.repeat(1_000)).untilClosed();
  expect(called).toBeLessThan(100);
});

describe('answers over HTTP/2 that a stranger does not read', () => {
  it('are memory it gets a share of, until it leaves', async () => {
    const listener = await start({ bufferedBodies: 512 * KIB });
    const counted = { answered: 0, refused: 0 };
    const session = http2From(listener, HERE, { initialWindowSize: 0 });
    for (let stream = 0; stream < 40; stream++) {
      session
        .request({ ':path': '/health' })
        .on('response', () => counted.answered++)
        .on('error', () => counted.refused++);
    }
    await expect.poll(() => counted).toEqual({ answered: 8, refused: 32 });
    expect(await grpc(http2From(listener, ELSEWHERE))).toBe(200);
    session.destroy();
    await expect.poll(() => grpc(http2From(listener, HERE))).toBe(200);
  });
});

const GRPC = { ':method': 'POST', ':path': GET_KEY_PATH, 'content-type': 'application/grpc' };

function http2From(listener: Listener, localAddress: string, settings: Settings = {}): ClientHttp2Session {
  const session = connectHttp2('http://localhost', {
    settings,
    createConnection: () => connect({ ...placeOf(listener), localAddress }),
  });
  session.on('error', () => undefined);
  cleanups.push(() => session.destroy());
  return session;
}

/** Status of a gRPC call with a message, or the information that it was reset. */
function grpc(session: ClientHttp2Session): Promise<unknown> {
  return new Promise((resolve) => {
    const stream = session.request(GRPC).on('error', () => resolve('reset'));
    stream.on('response', (headers) => resolve(headers[':status'])).resume();
    stream.end(Buffer.alloc(5));
  });
}
