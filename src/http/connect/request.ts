// The library would read from any caller without a budget, and decode whatever fits its size limit. So each message of a
// request first passes the checks that prpc has. A refusal is an error of the body, which the library encodes like any other.
import { Code, ConnectError } from '@connectrpc/connect';
import { compressionBrotli, compressionGzip } from '@connectrpc/connect-node';
import type { Compression, UniversalServerRequest } from '@connectrpc/connect/protocol';
import { invalidArgument, PayloadTooLargeError, ServiceError } from '../../lib/errors/service-error.ts';
import { awaitTurn, isHttp2, noRoom, readBody } from '../body.ts';
import type { HttpRequest } from '../connection.ts';
import { headerValue, webHeaders } from '../exchange.ts';
import { checkProtobuf } from '../protobuf-request.ts';
import { jsonText } from '../rest/json-request.ts';
import { whenClosed } from '../unsent-answers.ts';
import { checkJson } from './check-json.ts';
import type { CallLimits, ConnectCall } from './connect-call.ts';

export const COMPRESSIONS = [compressionGzip, compressionBrotli] as const;

/** A flag byte and a 32-bit length stand before each message, except in unary Connect. */
const ENVELOPE_BYTES = 5;
const COMPRESSED_FLAG = 1;

/** @param maxBody the largest message in bytes */
export function universalRequest(rpc: ConnectCall, maxBody: number, limits: CallLimits): UniversalServerRequest {
  const { call, method, exchange } = rpc;
  const { request, target } = exchange;
  const hasEnvelopes = call.door !== 'connect' || method.methodKind !== 'unary';
  const header = webHeaders(request);
  // The library would allocate an announced length at once.
  header.delete('content-length');
  const encoding = call.door !== 'connect' ? 'grpc-encoding' : `${hasEnvelopes ? 'connect-' : ''}content-encoding`;
  const compression = COMPRESSIONS.find(({ name }) => name === header.get(encoding));
  // The library gets inflated messages. It refuses an unknown encoding itself, before it reads any.
  if (compression !== undefined && !hasEnvelopes) header.delete(encoding);
  return {
    httpVersion: isHttp2(request) ? '2.0' : request.httpVersion,
    method: request.method ?? '',
    url: originOf(request) + target.path,
    header,
    body: new RequestBody(rpc, { maxBody, hasEnvelopes, compression }, limits),
    signal: call.signal,
    contextValues: call.values,
  };
}

/** @throws TypeError for a host that is missing or invalid */
function originOf(request: HttpRequest): string {
  const host = headerValue(request, ':authority') ?? headerValue(request, 'host') ?? '';
  // Clients on the C core of gRPC (Python, C++, Ruby, PHP) name a unix socket by its percent-encoded path. That is valid
  // in a URI (RFC 3986 section 3.2.2), but the WHATWG URL parser refuses it.
  if (isHttp2(request) && /%[0-9a-f]{2}/i.test(host)) return 'http://localhost';
  const { origin, href } = new URL(`http://${host}`);
  if (href !== `${origin}/`) throw new TypeError('the host has more than a name and a port');
  return origin;
}

interface Framing {
  readonly maxBody: number;
  readonly hasEnvelopes: boolean;
  readonly compression: Compression | undefined;
}

/** The library reads it only after the gate. */
class RequestBody implements AsyncIterable<Uint8Array> {
  readonly #rpc: ConnectCall;
  readonly #framing: Framing;
  readonly #limits: CallLimits;

  constructor(rpc: ConnectCall, framing: Framing, limits: CallLimits) {
    this.#rpc = rpc;
    this.#framing = framing;
    this.#limits = limits;
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Uint8Array> {
    try {
      if (this.#rpc.method.methodKind === 'bidi_streaming') yield* this.#envelopes();
      else yield await this.#onlyMessage();
    } catch (error) {
      throw this.#rpc.refuse(error instanceof ServiceError ? error : invalidArgument('the request broke off'));
    }
  }

  async #onlyMessage(): Promise<Uint8Array> {
    const { exchange, call } = this.#rpc;
    const { maxBody, hasEnvelopes, compression } = this.#framing;
    const size = maxBody + (hasEnvelopes ? ENVELOPE_BYTES : 0);
    const body = await readBody(exchange.request, call, size, this.#limits.bodies);
    if (!hasEnvelopes) return this.#checked(compression === undefined ? body : await this.#inflated(compression, body));
    if (body.length < ENVELOPE_BYTES) return body;
    // The library would split the whole body, which can hold millions of empty messages. NOT_FOUND is UNIMPLEMENTED.
    if (body.length > endOf(body)) throw new ServiceError('NOT_FOUND', 'protocol error: received extra input message');
    if (body.length < endOf(body)) throw invalidArgument('protocol error: incomplete envelope');
    return this.#checkedEnvelope(body);
  }

  /** Passes on a stream of requests while the budget has room. The library takes one only over HTTP/2. */
  async *#envelopes(): AsyncIterable<Uint8Array> {
    const { exchange, call } = this.#rpc;
    const { bodies, callMs } = this.#limits;
    if (!isHttp2(exchange.request)) return;
    const claim = call.claimBody(bodies.shares);
    if (!claim.add(0)) throw noRoom();
    // Nothing else limits how long a stream of requests may take.
    const timer = setTimeout(() => call.response.destroy(), callMs + bodies.arrivalMs);
    whenClosed(call.response, () => clearTimeout(timer));
    let unread: Uint8Array = new Uint8Array();
    for await (const chunk of exchange.request.stream.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      if (!claim.add(chunk.length)) throw noRoom();
      if (claim.isLarge) await awaitTurn(call, claim, bodies);
      unread = Buffer.concat([unread, chunk]);
      while (unread.length >= ENVELOPE_BYTES) {
        const end = endOf(unread);
        if (end > ENVELOPE_BYTES + this.#framing.maxBody) throw new PayloadTooLargeError();
        if (unread.length < end) break;
        yield await this.#checkedEnvelope(unread.subarray(0, end));
        unread = unread.subarray(end);
      }
    }
    if (unread.length > 0) throw invalidArgument('protocol error: incomplete envelope');
  }

  async #checkedEnvelope(envelope: Uint8Array): Promise<Uint8Array> {
    const { compression } = this.#framing;
    const [flags = 0] = envelope;
    const payload = envelope.subarray(ENVELOPE_BYTES);
    if ((flags & COMPRESSED_FLAG) === 0) {
      this.#checked(payload);
      return envelope;
    }
    // The library refuses a compressed message without an encoding.
    if (compression === undefined) return envelope;
    const message = this.#checked(await this.#inflated(compression, payload));
    const inflated = Buffer.concat([Uint8Array.of(flags & ~COMPRESSED_FLAG, 0, 0, 0, 0), message]);
    inflated.writeUInt32BE(message.length, 1);
    return inflated;
  }

  /** A small body can expand to the largest message, so it waits for its turn. */
  async #inflated(compression: Compression, bytes: Uint8Array): Promise<Uint8Array> {
    const { call } = this.#rpc;
    const { bodies } = this.#limits;
    const claim = call.claimBody(bodies.shares);
    await awaitTurn(call, claim, bodies);
    const message = await compression.decompress(bytes, this.#framing.maxBody).catch((error: unknown) => {
      if (ConnectError.from(error).code === Code.ResourceExhausted) throw new PayloadTooLargeError();
      throw invalidArgument(`the message is not compressed with ${compression.name}`);
    });
    if (!claim.add(message.length)) throw noRoom();
    if (claim.isLarge) await awaitTurn(call, claim, bodies);
    return message;
  }

  #checked(message: Uint8Array): Uint8Array {
    const { method, unread, isJson } = this.#rpc;
    this.#rpc.sent = isJson
      ? checkJson(method.input, jsonText(message), unread)
      : checkProtobuf(method.input, message, unread);
    return message;
  }
}

const endOf = ({ buffer, byteOffset }: Uint8Array): number =>
  ENVELOPE_BYTES + new DataView(buffer, byteOffset).getUint32(1);
