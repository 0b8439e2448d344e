import type { DescMessage, DescMethodUnary, MessageInitShape } from '@bufbuild/protobuf';
import { withTrace } from '../../lib/log/trace.js';
import { awaitTurn, type BodyLimits, noRoom, readBody } from '../body.js';
import type { Call } from '../call.js';
import type { WireError } from '../error-map.js';
import type { Exchange } from '../exchange.js';
import { type Door, type MethodBinding, procedureName } from '../method.js';
import type { Pipeline } from '../pipeline.js';
import { decodeProtobuf } from '../protobuf-request.js';
import { UnreadData } from '../unread-data.js';
import { decodeJson } from './codec.js';
import { ENVELOPE_BYTES, onlyMessage } from './envelope.js';

type Answer = MessageInitShape<DescMessage>;
export type Decompress = (bytes: Uint8Array, limit: number) => Promise<Uint8Array>;

/** The format of a request, by its headers. */
export interface UnaryFormat {
  readonly protocol: Door;
  readonly json: boolean;
  readonly timeoutMs: number | null;
  readonly decompress: Decompress | null;
}

/** Writes the outcome of a call. */
export interface UnaryReply<T> {
  /** Runs before the call is recorded, since it can fail. */
  encode(answer: Answer): T;
  send(encoded: T): void;
  fail(error: WireError): void;
}

/**
 * A unary method over Connect, gRPC and gRPC-Web. Every request is read and decoded here, whether our own code or the
 * Connect library writes the response, so that a header cannot change the answer.
 */
export class UnaryMethod {
  readonly method: DescMethodUnary;
  readonly procedure: string;
  readonly #handler: MethodBinding['handler'];
  readonly #maxBody: number;
  readonly #unread: UnreadData;
  readonly #pipeline: Pipeline;
  readonly #limits: BodyLimits;

  constructor({ method, handler, options }: MethodBinding, pipeline: Pipeline, limits: BodyLimits) {
    this.method = method;
    this.procedure = procedureName(method);
    this.#handler = handler;
    this.#maxBody = options.maxBody ?? limits.size;
    this.#unread = new UnreadData(method, options);
    this.#pipeline = pipeline;
    this.#limits = limits;
  }

  call<T>(exchange: Exchange, format: UnaryFormat, reply: UnaryReply<T>): void {
    const pipeline = this.#pipeline;
    const call = pipeline.open(this.procedure, format.protocol, exchange);
    const fail = (error: unknown): void => {
      const wire = pipeline.settle(call, error);
      if (wire !== null) reply.fail(wire);
    };
    const done = (answer: Answer): void => {
      let encoded: T;
      try {
        encoded = reply.encode(answer);
      } catch (error) {
        fail(error);
        return;
      }
      pipeline.settle(call, null);
      reply.send(encoded);
    };
    const handle = (bytes: Uint8Array): Answer | Promise<Answer> => {
      const message = (format.json ? decodeJson : decodeProtobuf)(this.method.input, bytes, this.#unread);
      this.#unread.checkPostQuery(message, exchange.target.query);
      return this.#handler(message, call);
    };
    const arrived = (body: Uint8Array): void => {
      const work = (): Answer | Promise<Answer> => {
        const bytes = this.#messageIn(body, format, call);
        if (!(bytes instanceof Promise)) return handle(bytes);
        return bytes.then((message) =>
          call.claim?.isLarge ? this.#inTurn(call, async () => handle(message)) : handle(message),
        );
      };
      pipeline.perform(call, work, format.timeoutMs, done, fail);
    };
    const size = this.#maxBody + (format.protocol === 'connect' ? 0 : ENVELOPE_BYTES);
    pipeline.admit(call, () => readBody(exchange.request, call, size, this.#limits, arrived, fail), fail);
  }

  #messageIn(body: Uint8Array, { protocol, decompress }: UnaryFormat, call: Call): Uint8Array | Promise<Uint8Array> {
    const inflate = decompress === null ? null : (bytes: Uint8Array) => this.#inflate(bytes, decompress, call);
    return protocol === 'connect' ? (inflate?.(body) ?? body) : onlyMessage(body, inflate);
  }

  /** A small body can expand to the largest message, so it waits for its turn. */
  async #inflate(bytes: Uint8Array, decompress: Decompress, call: Call): Promise<Uint8Array> {
    const { claim } = call;
    if (claim === null) return bytes;
    await this.#inTurn(call, async () => undefined);
    const message = await decompress(bytes, this.#maxBody);
    if (call.settled || !claim.add(message.length)) throw noRoom();
    return message;
  }

  /** `work` begins within the turn, so that the pause after it counts its time. */
  #inTurn<T>(call: Call, work: () => Promise<T>): Promise<T> {
    const { claim, trace } = call;
    if (claim === null) return work();
    return new Promise((resolve, reject) => {
      awaitTurn(call, claim, this.#limits, () => resolve(withTrace(trace, work)), reject);
    });
  }
}
