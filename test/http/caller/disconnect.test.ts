import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { afterEach, expect, it } from 'vitest';
import { unattested } from '../../../src/http/caller/caller.ts';
import type { Caller } from '../../../src/http/caller/caller.ts';
import type { CallerIdentification } from '../../../src/http/caller/peer-info.ts';
import type { Listener } from '../../../src/http/listen/listener.ts';
import { listenTcp } from '../../../src/http/listen/tcp.ts';
import { GET_KEY_PATH, RawClient, handlerOf, placeOf, post, raw } from '../../support/http/fixture.ts';

/** Budget in bytes. One client may hold a quarter of it: 4 requests whose bodies are arriving. */
const BYTES = 256 * 1024;
const MANY = 8;

let listener: Listener | null = null;
afterEach(() => listener?.stop(0));

/** Sends a request except for its last byte. @returns a function by which the client leaves */
type Begin = (to: Listener, path: string, type: string) => () => unknown;

const overHttp1: Begin = (to, path, type) => {
  const { socket } = new RawClient(to).send(post(path, '{"name":"a"}', `Content-Type: ${type}`).join('').slice(0, -1));
  return () => socket.destroy();
};

const overHttp2: Begin = (to, path, type) => {
  const session = connectHttp2('http://localhost', { createConnection: () => connect(placeOf(to)) }).on(
    'error',
    () => undefined,
  );
  session
    .request({ ':method': 'POST', ':path': path, 'content-type': type })
    .on('error', () => undefined)
    .write('{');
  return () => session.destroy();
};

it.each([
  ['prpc over HTTP/1.1', overHttp1, '/prpc/GetKey?json', 'application/json'],
  ['prpc over HTTP/2', overHttp2, '/prpc/GetKey?json', 'application/json'],
  ['Connect over HTTP/1.1', overHttp1, GET_KEY_PATH, 'application/json'],
  ['Connect over HTTP/2', overHttp2, GET_KEY_PATH, 'application/json'],
  ['gRPC-Web over HTTP/1.1', overHttp1, GET_KEY_PATH, 'application/grpc-web'],
  ['gRPC over HTTP/2', overHttp2, GET_KEY_PATH, 'application/grpc'],
])(
  'clients that leave while their evidence is verified hold nothing from then on: %s',
  async (_, begin, path, type) => {
    const verified: (() => void)[] = [];
    const slowly: CallerIdentification['identify'] = ({ peer }) =>
      new Promise<Caller>((resolve) => verified.push(() => resolve(unattested(peer))));
    let identify = slowly;
    listener = await listenTcp(
      { host: '127.0.0.1', port: 0 },
      { handler: handlerOf({ limits: { bufferedBodies: BYTES } }), identify: (info) => identify(info) },
    );
    const to = listener;
    const leave = Array.from({ length: MANY }, () => begin(to, path, type));
    await expect.poll(() => verified.length).toBe(MANY);
    for (const go of leave) go();
    // Usually long enough for the server to notice. If it is not, the test passes without having tested anything.
    await delay(100);
    for (const done of verified) done();
    identify = async ({ peer }) => unattested(peer);
    expect((await raw(listener, ...post('/prpc/GetKey?json', '{"name":"a"}'))).status).toBe(200);
  },
);
