import { EventEmitter } from 'node:events';
import type { IncomingHttpHeaders } from 'node:http';
import type { DescMethod, Message } from '@bufbuild/protobuf';
import { Code, ConnectError } from '@connectrpc/connect';
import type { Compression } from '@connectrpc/connect/protocol';
import { invalidArgument, PayloadTooLargeError, ServiceError } from '../../lib/errors/service-error.ts';
import { BodyClaim } from '../body-claim.ts';
import { awaitTurn, isHttp2, noRoom, readBody } from '../body.ts';
import type { HttpRequest } from '../connection.ts';
import { headerValue } from '../exchange.ts';
import { checkProtobuf } from '../protobuf-request.ts';
import { jsonText } from '../rest/json-request.ts';
import type { UnreadData } from '../unread-data.ts';
import { whenClosed } from '../unsent-answers.ts';
import { checkJson } from './check-json.ts';
import type { CallLimits, ConnectCall } from './connect-call.ts';

export interface MethodRules {
  readonly method: DescMethod;
  /** Largest message in bytes. */
  readonly maxBody: number;
  readonly unread?: UnreadData;
}

/** A flag byte and a 32-bit length stand before each message, except in unary Connect. */
const ENVELOPE_BYTES = 5;
/** A percent-encoded host is valid in a URI (RFC 3986 section 3.2.2), but the WHATWG URL parser refuses most. */
const PERCENT_ENCODED = /%[0-9a-f]{2}/i;

function headersForAdapter(request: HttpRequest): IncomingHttpHeaders {
  const headers: IncomingHttpHeaders = {};
  // The library would allocate an announced length at once.
  for (const name in request.headers) if (name !== 'content-length') headers[name] = request.headers[name];
  const host = headerValue(request, ':authority') ?? headerValue(request, 'host') ?? '';
  // The adapter answers 400 unless the host fits into a URL. Clients on the C core of gRPC (Python, C++, Ruby, PHP) name a
  // unix socket by its percent-encoded path.
  headers.host = isHttp2(request) && PERCENT_ENCODED.test(host) ? 'localhost' : host;
  return headers;
}

/**
 * The request as the Connect adapter reads it. The library would read from any caller, without a budget, and decode
 * whatever fits its size limit. So its body comes through the checks that prpc has. A refusal is an error of that body,
 * which the library encodes like any other.
 */
export class AdapterRequest extends EventEmitter {
  readonly rpc: ConnectCall;
  readonly method: string | undefined;
  readonly url: string;
  readonly httpVersion: string;
  readonly headers: IncomingHttpHeaders;
  readonly socket = {};
  readonly #rules: MethodRules;
  readonly #limits: CallLimits;
  readonly #isJson: boolean;
  /** A stream of requests has null here. */
  #body: Uint8Array | ConnectError | null = null;
  /** The fields of the message, as `UnreadData.checkNames` takes them. */
  #sent: ReadonlyMap<string, string | null> = new Map();

  constructor(rpc: ConnectCall, rules: MethodRules, limits: CallLimits) {
    super();
    const { request, target } = rpc.exchange;
    this.rpc = rpc;
    this.method = request.method;
    this.url = target.path;
    this.httpVersion = isHttp2(request) ? '2.0' : request.httpVersion;
    this.headers = headersForAdapter(request);
    this.#rules = rules;
    this.#limits = limits;
    this.#isJson = /json/i.test(this.headers['content-type'] ?? '');
  }

  /** Checks access, and only then reads the body within the limits. `proceed` runs after a refusal too. */
  whenAdmitted(proceed: () => void): void {
    const { call, exchange, method } = this.rpc;
    const { pipeline, bodies, callMs } = this.#limits;
    const arrived = (body: Uint8Array | ConnectError): void => {
      this.#body = body;
      proceed();
    };
    const refuse = (error: unknown): void => arrived(this.rpc.refuse(error));
    const size = this.#rules.maxBody + (this.#hasEnvelope ? ENVELOPE_BYTES : 0);
    const read = (): void => readBody(exchange.request, call, size, bodies, arrived, refuse);
    const open = (): void => {
      call.claim = new BodyClaim(bodies.shares, call.connection.peerKey, call.attested);
      if (!call.claim.add(0)) return refuse(noRoom());
      // Nothing else limits how long a stream of requests may take.
      const timer = setTimeout(() => call.response.destroy(), callMs + bodies.arrivalMs);
      whenClosed(call.response, () => clearTimeout(timer));
      proceed();
    };
    pipeline.admit(call, method.methodKind === 'bidi_streaming' ? open : read, refuse);
  }

  /** The body, which the adapter asks for as it would ask a stream of Node. */
  async *iterator(): AsyncIterable<Uint8Array> {
    const body = this.#body;
    if (body instanceof ConnectError) throw body;
    try {
      if (body === null) return yield* this.#chunks();
      this.#checkBody(body);
    } catch (error) {
      throw this.rpc.refuse(error instanceof ServiceError ? error : invalidArgument('the request broke off'));
    }
    yield body;
  }

  /** The library's decoder of text. It sees each JSON message before the library parses that. */
  jsonText(bytes: Uint8Array): string {
    try {
      const text = jsonText(bytes);
      this.#sent = checkJson(this.rpc.method.input, text, this.#rules.unread);
      return text;
    } catch (error) {
      throw this.rpc.refuse(error);
    }
  }

  /** The library's decompressor. A small body can expand to the largest message, so it waits for its turn. */
  async decompress(compression: Compression, bytes: Uint8Array): Promise<Uint8Array<ArrayBuffer>> {
    const { call } = this.rpc;
    const { claim } = call;
    if (claim === null) return new Uint8Array();
    try {
      await this.#turn(claim);
      const message = await compression.decompress(bytes, this.#rules.maxBody).catch((error: unknown) => {
        if (ConnectError.from(error).code === Code.ResourceExhausted) throw new PayloadTooLargeError();
        throw invalidArgument(`the message is not compressed with ${compression.name}`);
      });
      if (call.settled || !claim.add(message.length)) throw noRoom();
      if (claim.isLarge) await this.#turn(claim);
      this.#checkBinary(message);
      return message;
    } catch (error) {
      throw this.rpc.refuse(error);
    }
  }

  /** Returns the decoded message, unless the library has dropped an argument. @throws ServiceError INVALID_ARGUMENT */
  checked<M extends Message>(message: M): M {
    const { unread } = this.#rules;
    unread?.checkNames(message, this.#sent, this.#isJson);
    unread?.checkPostQuery(message, this.rpc.exchange.target.query);
    return message;
  }

  get #hasEnvelope(): boolean {
    return this.rpc.call.door !== 'connect' || this.rpc.method.methodKind !== 'unary';
  }

  /** A compressed message is checked once it has been inflated. */
  #checkBody(body: Uint8Array): void {
    if (!this.#hasEnvelope) {
      if ((this.headers['content-encoding'] ?? 'identity') === 'identity') this.#checkBinary(body);
      return;
    }
    if (body.length < ENVELOPE_BYTES) return;
    const envelope = new DataView(body.buffer, body.byteOffset);
    const end = ENVELOPE_BYTES + envelope.getUint32(1);
    // The library would split the whole body, which can hold millions of empty messages. NOT_FOUND is UNIMPLEMENTED.
    if (body.length > end) throw new ServiceError('NOT_FOUND', 'protocol error: received extra input message');
    if (body.length < end) throw invalidArgument('protocol error: incomplete envelope');
    if ((envelope.getUint8(0) & 1) === 0) this.#checkBinary(body.subarray(ENVELOPE_BYTES));
  }

  #checkBinary(message: Uint8Array): void {
    if (!this.#isJson) this.#sent = checkProtobuf(this.rpc.method.input, message, this.#rules.unread);
  }

  /** Passes on a stream of requests while the budget has room. The library takes one only over HTTP/2. */
  async *#chunks(): AsyncIterable<Uint8Array> {
    const { exchange, call } = this.rpc;
    const { claim } = call;
    if (claim === null || !isHttp2(exchange.request)) return;
    for await (const chunk of exchange.request.stream.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      if (call.settled || !claim.add(chunk.length)) throw noRoom();
      if (claim.isLarge) await this.#turn(claim);
      yield chunk;
    }
  }

  #turn(claim: BodyClaim): Promise<void> {
    return new Promise((resolve, reject) => awaitTurn(this.rpc.call, claim, this.#limits.bodies, resolve, reject));
  }
}
