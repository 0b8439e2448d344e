// Makes one call by prpc, Connect and gRPC, with clients that share no code with the services.
import { connect as connectTcp } from 'node:net';
import { create, type DescMessage, type DescMethodUnary } from '@bufbuild/protobuf';
import { Code, ConnectError } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport, Http2SessionManager } from '@connectrpc/connect-node';
import { Agent, request } from 'undici';
import { expect } from 'vitest';
import { ErrorDetailSchema } from '../../gen/dstack/errors/v1/errors_pb.ts';

export const PROTOCOLS = ['prpc', 'connect', 'grpc'] as const;
export type Protocol = (typeof PROTOCOLS)[number];

export interface Endpoint {
  readonly url: string;
  readonly socketPath?: string;
  readonly tls?: { ca?: string; cert?: string; key?: string; rejectUnauthorized?: boolean };
}

/** A response or an error, with the names and hex of prpc JSON, and without empty fields. */
export type Fields = Record<string, unknown>;

/** Keys of prpc JSON that are not the names of their fields. */
const PRPC_NAMES: Record<string, string> = { public_key: 'publicKey' };

const isEmpty = (value: unknown) => !value || (Array.isArray(value) && value.length === 0);
export const withoutEmpty = (fields: Fields): Fields =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => !isEmpty(value)));

function inHex(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('hex');
  return Array.isArray(value) ? value.map(inHex) : value;
}

function fieldsOf(type: DescMessage, message: Fields): Fields {
  const named = type.fields.map(({ name, localName }) => [PRPC_NAMES[name] ?? name, inHex(message[localName])]);
  return withoutEmpty(Object.fromEntries(named));
}

/** GET, or POST when there is a body. */
export async function fetchJson({ url, socketPath, tls }: Endpoint, path: string, body?: Fields) {
  const dispatcher = new Agent({ connect: { ...tls, ...(socketPath && { socketPath }) } });
  const post = body && { method: 'POST' as const, body: JSON.stringify(body) };
  const response = await request(url + path, { dispatcher, ...post });
  const json = (await response.body.json()) as Fields | null;
  await dispatcher.close();
  return { status: response.statusCode, json: json ?? {} };
}

/** @returns `grpcCode` too, for an error over Connect or gRPC */
export async function callBy(
  protocol: Protocol,
  endpoint: Endpoint,
  method: DescMethodUnary,
  input: Fields = {},
): Promise<{ fields: Fields; grpcCode?: string }> {
  const { url, socketPath, tls } = endpoint;
  if (protocol === 'prpc') {
    const path = `/prpc/${method.parent.name}.${method.name}?json`;
    return { fields: withoutEmpty((await fetchJson(endpoint, path, fieldsOf(method.input, input))).json) };
  }
  const options = { ...tls, ...(socketPath && { createConnection: () => connectTcp(socketPath) }) };
  const sessionManager = new Http2SessionManager(url, {}, options);
  const transport =
    protocol === 'grpc'
      ? createGrpcTransport({ baseUrl: url, sessionManager })
      : createConnectTransport({ baseUrl: url, httpVersion: '2', useBinaryFormat: false, sessionManager });
  try {
    const { message } = await transport.unary(method, undefined, 30_000, undefined, create(method.input, input));
    return { fields: fieldsOf(method.output, message) };
  } catch (cause) {
    const error = ConnectError.from(cause);
    const [detail = {}] = error.findDetails(ErrorDetailSchema);
    return { fields: { error: error.rawMessage, ...fieldsOf(ErrorDetailSchema, detail) }, grpcCode: Code[error.code] };
  } finally {
    sessionManager.abort();
  }
}

/**
 * Expects the same fields and values from all three, and returns those of prpc with the status of gRPC.
 * @param comparable leaves out what differs between any two calls
 */
export async function sameInAll(
  endpoint: Endpoint,
  method: DescMethodUnary,
  input: Fields = {},
  comparable = (fields: Fields): Fields => fields,
): Promise<Fields> {
  const prpc = await callBy('prpc', endpoint, method, input);
  const connect = await callBy('connect', endpoint, method, input);
  const grpc = await callBy('grpc', endpoint, method, input);
  expect(comparable(connect.fields)).toEqual(comparable(prpc.fields));
  expect(comparable(grpc.fields)).toEqual(comparable(prpc.fields));
  expect(connect.grpcCode).toBe(grpc.grpcCode);
  return withoutEmpty({ ...prpc.fields, grpcCode: grpc.grpcCode });
}
