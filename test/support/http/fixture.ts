import { mkdtempSync } from 'node:fs';
import { connect } from 'node:net';
import type { NetConnectOpts, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { HandlerContext } from '@connectrpc/connect';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { KMS } from '../../../gen/dstack/kms/v1/kms_pb.ts';
import { ServiceError } from '../../../src/lib/errors/service-error.ts';
import { ANONYMOUS } from '../../../src/http/access.ts';
import type { Access } from '../../../src/http/access.ts';
import type { AuditRecord } from '../../../src/http/audit-record.ts';
import type { HandlerOptions } from '../../../src/http/handler-options.ts';
import { healthRoute } from '../../../src/http/rest/health-route.ts';
import type { Listener } from '../../../src/http/listen/listener.ts';
import { procedureName } from '../../../src/http/method.ts';
import { bindMethod } from './bindings.ts';
import type { MethodBinding } from '../../../src/http/method.ts';
import { createRequestHandler } from '../../../src/http/request-handler.ts';

export const KEY = Buffer.alloc(32, 7);
export const GET_KEY_PATH = `/${procedureName(KMS.method.getKey)}`;
export const NEEDS_EVIDENCE = 'App not allowed: No attestation provided';

/** Behaviour of the test handler, selected by the requested name. */
export type Behaviour = (name: string, context: HandlerContext) => Buffer | Promise<Buffer>;

const behave: Behaviour = (name) => {
  if (name === 'missing') throw new ServiceError('KEY_NOT_FOUND', 'no such key');
  if (name === 'broken') throw new Error('disk /secret/path is on fire');
  return name === 'later' ? Promise.resolve(KEY) : KEY;
};

export function kmsBindings(behaviour: Behaviour = behave): readonly MethodBinding[] {
  return [
    bindMethod(KMS.method.getKey, async ({ name }, context) => ({ key: await behaviour(name, context) }), {
      prpcAliases: ['getKey'],
      rawField: 'key',
    }),
    bindMethod(KMS.method.getTempCaCert, () => ({ caCert: 'ca \u00e9', tempCaCert: '', tempCaKey: '' })),
    bindMethod(KMS.method.getAppKey, () => ({ caCert: 'ca' })),
    bindMethod(KMS.method.getKmsKey, () => ({})),
    bindMethod(KMS.method.signCert, () => ({}), { maxBody: 1024 * 1024 }),
    bindMethod(GuestAgent.method.getKey, ({ path }) => ({ key: Buffer.from(path), signatureChain: [] })),
    bindMethod(GuestAgent.method.emitEvent, () => ({})),
  ];
}

const RULES: readonly (readonly [string, Access])[] = [
  [procedureName(KMS.method.getKey), ANONYMOUS],
  [procedureName(KMS.method.getTempCaCert), ANONYMOUS],
  [procedureName(KMS.method.signCert), ANONYMOUS],
  [procedureName(KMS.method.getAppKey), { kind: 'attested', refusal: NEEDS_EVIDENCE }],
  [procedureName(GuestAgent.method.getKey), ANONYMOUS],
  [procedureName(GuestAgent.method.emitEvent), ANONYMOUS],
  ['plain/health', ANONYMOUS],
];

export type Audited = AuditRecord & { readonly error: Error | null };

export interface Fixture {
  readonly options: HandlerOptions;
  readonly audit: Audited[];
}

/** The KMS under /prpc, the guest agent at the root, /health, and all of them over Connect. */
export function fixture(overrides: Partial<HandlerOptions> = {}, behaviour: Behaviour = behave): Fixture {
  const audit: Audited[] = [];
  const options: HandlerOptions = {
    bindings: kmsBindings(behaviour),
    prpc: [
      { mount: '/prpc', trimPrefix: 'KMS.', service: KMS },
      { mount: '/', trimPrefix: null, service: GuestAgent },
    ],
    plain: [healthRoute()],
    access: new Map(RULES),
    audit: (record, error) => audit.push({ ...record, error }),
    ...overrides,
  };
  return { options, audit };
}

export function handlerOf(overrides: Partial<HandlerOptions> = {}, behaviour: Behaviour = behave) {
  return createRequestHandler(fixture(overrides, behaviour).options);
}

export function socketPath(): string {
  return join(mkdtempSync(join(tmpdir(), 'wire-')), 'agent.sock');
}

/** Connection options for a raw client. */
export function placeOf({ address }: Listener): NetConnectOpts {
  return address.kind === 'unix' ? { path: address.path } : { host: '127.0.0.1', port: address.port };
}

export function baseUrlOf({ address }: Listener, scheme: 'http' | 'https' = 'http'): string {
  return address.kind === 'unix' ? 'http://localhost' : `${scheme}://127.0.0.1:${address.port}`;
}

/** A client that writes bytes and records what it receives. */
export class RawClient {
  readonly socket: Socket;
  received = '';
  closed = false;

  /** @param localAddress an address in 127.0.0.0/8, to act as another peer */
  constructor(listener: Listener, localAddress = '127.0.0.1') {
    this.socket = connect({ ...placeOf(listener), localAddress, allowHalfOpen: true });
    this.socket.setEncoding('latin1');
    this.socket.on('data', (text: string) => (this.received += text));
    this.socket.on('end', () => this.socket.end());
    this.socket.on('error', () => undefined);
    this.socket.on('close', () => (this.closed = true));
  }

  send(...parts: readonly (string | Uint8Array)[]): this {
    for (const part of parts) this.socket.write(part);
    return this;
  }

  /** Waits until `test` accepts the received text, or the connection is closed. */
  async until(test: (received: string) => boolean): Promise<string> {
    while (!this.closed && !test(this.received)) await new Promise((resolve) => setTimeout(resolve, 5));
    return this.received;
  }

  /** Waits for the next `count` complete answers, by their Content-Length. */
  async answers(count: number): Promise<readonly RawAnswer[]> {
    await this.until((received) => parseAnswers(received).length >= count);
    return parseAnswers(this.received);
  }

  async untilClosed(): Promise<string> {
    return this.until(() => false);
  }
}

export interface RawAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

export function parseAnswers(text: string): readonly RawAnswer[] {
  const answers: RawAnswer[] = [];
  let rest = text;
  for (;;) {
    const end = rest.indexOf('\r\n\r\n');
    if (end < 0) return answers;
    const [first = '', ...lines] = rest.slice(0, end).split('\r\n');
    const headers = Object.fromEntries(
      lines.map((line) => [line.slice(0, line.indexOf(':')).toLowerCase(), line.slice(line.indexOf(':') + 2)]),
    );
    const status = Number(first.split(' ')[1]);
    const length = Number(headers['content-length'] ?? '0');
    if (rest.length < end + 4 + length) return answers;
    if (status !== 100) answers.push({ status, headers, body: rest.slice(end + 4, end + 4 + length) });
    rest = rest.slice(end + 4 + length);
  }
}

/** Sends one request on its own connection. */
export async function raw(listener: Listener, ...parts: readonly (string | Uint8Array)[]): Promise<RawAnswer> {
  const client = new RawClient(listener).send(...parts);
  const [answer] = await client.answers(1);
  client.socket.destroy();
  if (answer === undefined) throw new Error(`no answer, but ${JSON.stringify(client.received)}`);
  return answer;
}

export function post(
  path: string,
  body: string | Uint8Array,
  ...headers: readonly string[]
): readonly (string | Uint8Array)[] {
  const head = [`POST ${path} HTTP/1.1`, 'Host: localhost', `Content-Length: ${Buffer.byteLength(body)}`, ...headers];
  return [`${head.join('\r\n')}\r\n\r\n`, body];
}

export function get(path: string, ...headers: readonly string[]): string {
  return `${[`GET ${path} HTTP/1.1`, 'Host: localhost', ...headers].join('\r\n')}\r\n\r\n`;
}
