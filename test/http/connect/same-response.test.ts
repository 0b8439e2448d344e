import { connect } from 'node:http2';
import type { ClientHttp2Session } from 'node:http2';
import { gzipSync } from 'node:zlib';
import { fromBinary } from '@bufbuild/protobuf';
import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { codeToString } from '@connectrpc/connect/protocol-connect';
import { findTrailerError } from '@connectrpc/connect/protocol-grpc';
import { trailerParse } from '@connectrpc/connect/protocol-grpc-web';
import { encodeEnvelope } from '@connectrpc/connect/protocol';
import * as fc from 'fast-check';
import { createConnection } from 'node:net';
import { beforeEach, expect, it } from 'vitest';
import { ErrorDetailSchema } from '../../../gen/dstack/errors/v1/errors_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import type { Listener } from '../../../src/http/listen/listener.ts';
import { cleanups } from '../../support/cleanups.ts';
import { get, post, RawClient } from '../../support/http/fixture.ts';
import { startAgent } from '../../support/running-agent.ts';

const PATH = '/dstack.guestagent.v1.GuestAgent/GetKey';
type Head = Record<string, string>;
type Outcome = { key?: string; code?: string; message?: string; detail?: string | undefined };

let session: ClientHttp2Session;
let socket: string;
beforeEach(async () => {
  socket = (await startAgent()).directory.dstackSock;
  session = connect('http://localhost', { createConnection: () => createConnection(socket), maxSessionMemory: 500 });
  cleanups.push(() => session.destroy());
});

function send(path: string, body: Uint8Array | string, head: Head = {}) {
  return new Promise<{ headers: Head; body: Buffer; trailers: Head }>((resolve, reject) => {
    const stream = session.request({ ':method': 'POST', ':path': path, ...head }, { endStream: false });
    const answer = { headers: {}, body: Buffer.alloc(0), trailers: {} };
    stream.on('response', (headers) => (answer.headers = headers));
    stream.on('trailers', (trailers) => (answer.trailers = trailers));
    stream.on('data', (chunk: Buffer) => (answer.body = Buffer.concat([answer.body, chunk])));
    stream.on('end', () => resolve(answer)).on('error', reject);
    stream.end(body);
  });
}

const keyIn = (bytes: Buffer, json: boolean): Outcome => ({
  key: (json
    ? Buffer.from(JSON.parse(bytes.toString()).key, 'base64')
    : Buffer.from(fromBinary(GuestAgent.method.getKey.output, bytes).key)
  ).toString('hex'),
});

async function overConnect(message: Uint8Array, json: boolean, head: Head, query: string): Promise<Outcome> {
  const type = { 'content-type': json ? 'application/json' : 'application/proto', 'accept-encoding': 'identity' };
  const sent = 'content-encoding' in head ? gzipSync(message) : message;
  const { headers, body } = await send(PATH + query, sent, { ...type, ...head });
  if (Number(headers[':status']) === 200) return keyIn(body, json);
  const error = JSON.parse(body.toString());
  const detail = error.details && fromBinary(ErrorDetailSchema, Buffer.from(error.details[0].value, 'base64')).code;
  return { code: error.code, message: error.message, detail };
}

async function overGrpc(protocol: string, message: Uint8Array, json: boolean, head: Head, query: string) {
  const type = `application/${protocol}+${json ? 'json' : 'proto'}`;
  const sent = 'grpc-encoding' in head ? encodeEnvelope(1, gzipSync(message)) : encodeEnvelope(0, message);
  const { headers, body, trailers } = await send(PATH + query, sent, {
    'content-type': type,
    'grpc-accept-encoding': 'identity',
    ...head,
  });
  const end = body[0] === 0 ? 5 + body.readUInt32BE(1) : 0;
  const status = Object.entries({ ...headers, ...trailers }).filter(([name]) => name.startsWith('grpc-'));
  const error = findTrailerError(protocol === 'grpc' ? new Headers(status) : trailerParse(body.subarray(end + 5)));
  if (error === undefined) return keyIn(body.subarray(5, end), json);
  const detail = error.findDetails(ErrorDetailSchema)[0]?.code;
  return { code: codeToString(error.code), message: error.rawMessage, detail };
}

/** Sends one message in every form of Connect, gRPC and gRPC-Web, and returns the answer that all of them gave. */
async function everyForm(message: Uint8Array, json: boolean, query = ''): Promise<Outcome> {
  const capitals = { 'content-type': json ? 'application/json; charset=UTF-8' : 'Application/Proto' };
  const forever = { 'connect-timeout-ms': '9999999999' };
  const connects: Head[] = [{}, forever, capitals, { ...capitals, ...forever }, { 'content-encoding': 'gzip' }];
  const grpcs: Head[] = [{}, { 'grpc-timeout': '30100m' }, { 'grpc-encoding': 'gzip', 'grpc-timeout': '99999999H' }];
  const [first = {}, ...others] = await Promise.all([
    ...connects.map((head) => overConnect(message, json, head, query)),
    ...['grpc', 'grpc-web'].flatMap((protocol) => grpcs.map((head) => overGrpc(protocol, message, json, head, query))),
  ]);
  expect(others).toEqual(others.map(() => first));
  return first;
}

async function prpc(path: string, sent: Uint8Array | string, head: Head = {}): Promise<Outcome> {
  const { headers, body } = await send(path, sent, head);
  if (Number(headers[':status']) !== 200) return { message: body.toString() };
  return headers['content-type'] === 'application/json' ? { key: JSON.parse(body.toString()).key } : keyIn(body, false);
}

function tagOf(field: 'rootEpoch', wireType: number): string {
  const { number } = GuestAgent.method.getKey.input.field[field];
  return Buffer.from(new BinaryWriter().tag(number, wireType).finish()).toString('latin1');
}

it.each([
  ['a misspelt field', '{"pat":"a"}', true, 'unknown field `pat`'],
  ['another spelling beside the main field', '{"path":"a","Algorithm":"ed25519"}', true, '`Algorithm`'],
  ['no name', '', false, 'path is missing or empty'],
  ['an empty name', '{"path":""}', true, 'path is missing or empty'],
  ['half a surrogate pair', '{"path":"a","rootEpoch":"\\ud83d"}', true, 'half a surrogate pair'],
  ['JSON in UTF-16', '\xff\xfe{\0}\0', true, 'not UTF-8'],
  ['JSON that is not UTF-8', '{"path":"\xff"}', true, 'not UTF-8'],
  ['a name cut in a surrogate pair', `{"${'x'.repeat(63)}\\ud83d\\ude00":1}`, true, 'unknown field'],
  ['deep nesting', `{"x":${'['.repeat(9999)}`, true, 'nested deeper'],
  ['protobuf that is not UTF-8', '\n\x01\xfe', false, 'path is not UTF-8'],
  ['truncated protobuf', '\n\x05a', false, 'failed to decode'],
  ['a number for the name', '\x08\x00', false, 'wire type 0 for path'],
  // The library alone would read the name "abcdefgh" here, and the epoch 0 in the next row.
  ['a number before text', '\x08\x08abcdefgh', false, 'wire type 0 for path'],
  ['bytes for the epoch', `\n\x01a${tagOf('rootEpoch', 2)}\x00`, false, 'wire type 2 for root_epoch'],
  ['the name under another number', '\x7a\x01a', false, 'unknown field `15`'],
])('%s is refused alike in every form', async (_, message, json, text) => {
  expect(await everyForm(Buffer.from(message, 'latin1'), json)).toEqual({
    code: 'invalid_argument',
    message: expect.stringContaining(text),
    detail: 'INVALID_ARGUMENT',
  });
});

it('the library refuses a field that is sent twice', async () => {
  const answer = await everyForm(Buffer.from('{"path":"a","path":"b"}'), true);
  expect(answer).toMatchObject({ code: 'invalid_argument', message: expect.stringContaining('duplicate') });
});

it('a message that is too large is resource_exhausted in every form', async () => {
  expect(await everyForm(Buffer.alloc(11 * 2 ** 20), false)).toMatchObject({ code: 'resource_exhausted' });
});

it.each([PATH, '/grpc.health.v1.Health/Check'])('a connection outlives a refused upload to %s', async (path) => {
  const client = new RawClient({ address: { kind: 'unix', path: socket } } as Listener);
  cleanups.push(() => void client.socket.destroy());
  const large = encodeEnvelope(0, Buffer.alloc(11 * 2 ** 20));
  client.send(...post(path, large, 'Content-Type: application/grpc-web'), get('/Version'));
  expect(await client.until((text) => text.includes('"version"'))).toMatch(/grpc-status: 8.*"version"/s);
});

it('a failed gRPC call is Trailers-Only, so that clients may retry it', async () => {
  const { headers } = await send(PATH, '', { 'content-type': 'application/grpc' });
  expect(headers['grpc-status']).toBe('12');
});

it('`?json` refuses a UTF-8 mark, as upstream does', async () => {
  expect((await prpc('/GetKey?json', '\ufeff{"path":"a"}')).message).toContain('expected value at line 1 column 1');
});

it('a body that is both JSON and protobuf needs a content type', async () => {
  const body = `\n{"path":"${'a'.repeat(113)}"}`;
  expect((await prpc('/GetKey', body)).message).toContain('send a Content-Type');
});

it('a name gets its own key in every protocol and codec, and an error where it is not read', async () => {
  const names = fc.oneof(fc.string({ unit: 'binary', minLength: 1 }), fc.constantFrom('\ufeffa', ' a', 'a+b&c', '{}'));
  const seen = new Map<string | undefined, string>([[(await prpc('/GetKey', '{}')).key, '']]);
  const property = fc.property(names, fc.constantFrom('Path', 'pat', 'key'), async (path, misspelt) => {
    const json = JSON.stringify({ path });
    const binary = new BinaryWriter().tag(1, 2).string(path).finish();
    const query = `?path=${encodeURIComponent(path)}`;
    const { key } = await prpc('/GetKey?json', json);
    expect(key).toHaveLength(64);
    expect(seen.get(key) ?? path).toBe(path);
    seen.set(key, path);
    const read = await Promise.all([
      everyForm(Buffer.from(json), true),
      everyForm(binary, false),
      prpc('/GetKey', binary),
      prpc('/GetKey', `\r\n ${json}`),
      prpc('/GetKey', `\ufeff${json}`),
      everyForm(Buffer.from(`\ufeff${json}`), true),
      prpc(`/GetKey${query}`, json),
      prpc(`/GetKey${query}`, '{}', { ':method': 'GET' }),
    ]);
    expect(read).toEqual(read.map(() => ({ key })));
    const unread = await Promise.all([
      everyForm(Buffer.from('{}'), true, query),
      prpc(`/GetKey${query}`, ''),
      prpc(`/GetKey${query}x`, json),
      prpc(`/GetKey${query.replace('path', misspelt)}`, '{}'),
      prpc('/GetKey', json.replace('path', misspelt)),
      prpc('/GetKey', json, { ':method': 'GET' }),
    ]);
    for (const { message } of unread) expect(message).toMatch(/is not read|unknown field/);
  });
  await fc.assert(property, { seed: 22, numRuns: 12 });
});

it('a damaged message gets one answer in every form, and no other key over prpc', async () => {
  const originals = { json: '{"path":"ab","purpose":"c"}', binary: '\n\x02ab\x12\x01c' };
  const property = fc.property(fc.boolean(), fc.nat(), fc.nat(255), async (json, at, byte) => {
    const message = Buffer.from(json ? originals.json : originals.binary);
    message[at % message.length] = byte;
    const type = { 'content-type': json ? 'application/json' : 'application/octet-stream' };
    expect((await prpc('/GetKey', message, type)).key).toBe((await everyForm(message, json)).key);
  });
  await fc.assert(property, { seed: 22, numRuns: 50 });
});
