import type { DescMessage, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.js';
import type { ServiceCode } from '../../lib/errors/service-error.js';
import type { BodyLimits } from '../body.js';
import { NO_BODY, readBody } from '../body.js';
import type { Call } from '../call.js';
import { headerValue } from '../exchange.js';
import type { Exchange } from '../exchange.js';
import type { PrpcMount } from '../handler-options.js';
import type { RouteHints } from '../hints/route-hints.js';
import { encodeOnce } from '../large-answers.js';
import type { MethodBinding } from '../method.js';
import type { Pipeline } from '../pipeline.js';
import { decodeBody, decodeQuery } from './decode-request.js';
import { encodePrpcErrorBinary, encodePrpcErrorJson } from './encode-error.js';
import { encodePrpcJson } from './encode-json.js';
import { namingField } from './field-error.js';
import { prpcMethodName } from './method-name.js';
import { methodTable } from './method-table.js';
import type { PrpcEntry, PrpcStatuses, PrpcTable } from './method-table.js';
import { encodingOf, prpcMode } from './mode.js';
import type { PrpcEncoding, PrpcMode } from './mode.js';
import type { Responder } from '../respond.js';
import { checkGetBody } from '../unread-data.js';

const JSON_TYPE = 'application/json';
const BINARY_TYPE = 'application/octet-stream';

/** Procedure name in audit records and metrics for calls to unknown methods; the requested name is not recorded. */
const UNKNOWN_PROCEDURE = 'prpc/unknown';

/** The prpc dialect: `<mount>/[Prefix.]Method`, JSON with hex bytes or plain protobuf (spec/prpc.md). */
export class PrpcHandler {
  readonly #pipeline: Pipeline;
  readonly #responder: Responder;
  readonly #limits: BodyLimits;
  readonly #hints: RouteHints | null;
  /** Tables by path up to the last slash (`` for the mount `/`). */
  readonly #tables: ReadonlyMap<string, PrpcTable>;
  /** Methods by `<Service>.<Method>`, which every listener serves below `/prpc`. The first mount that has one wins. */
  readonly #qualified = new Map<string, PrpcEntry>();

  constructor(
    pipeline: Pipeline,
    responder: Responder,
    limits: BodyLimits,
    mounts: readonly PrpcMount[],
    bindings: readonly MethodBinding[],
    hints: RouteHints | null,
  ) {
    this.#pipeline = pipeline;
    this.#responder = responder;
    this.#limits = limits;
    this.#hints = hints;
    this.#tables = new Map(
      mounts.map((mount) => [mount.mount === '/' ? '' : mount.mount, methodTable(mount, bindings, limits.size)]),
    );
    if (this.#tables.size < mounts.length) throw new TypeError('two services are mounted on one path');
    for (const { entries } of [...this.#tables.values()].toReversed())
      for (const [name, entry] of entries) this.#qualified.set(`${entry.method.parent.name}.${name}`, entry);
  }

  /** Answers the request if its path and verb are an RPC route here; otherwise returns false and does nothing. */
  serve(exchange: Exchange): boolean {
    const verb = exchange.request.method;
    if (verb !== 'POST' && verb !== 'GET' && verb !== 'HEAD') return false;
    const { path, query } = exchange.target;
    const slash = path.lastIndexOf('/');
    const mount = path.slice(0, slash);
    const table = this.#tables.get(mount);
    if ((table === undefined && mount !== '/prpc') || slash < 0) return false;
    const segment = path.slice(slash + 1);
    const name = prpcMethodName(segment, table?.trimPrefix ?? null);
    if (name === null) return false;
    const mode = prpcMode(verb, query, headerValue(exchange.request, 'content-type'));
    let entry = table?.entries.get(name);
    if (mount === '/prpc') entry ??= this.#qualified.get(prpcMethodName(segment, null) ?? '');
    if (entry !== undefined) this.#call(exchange, entry, verb, mode);
    else if (table !== undefined) this.#unknown(exchange, name, mode.dispatch, table.statuses);
    else return false;
    return true;
  }

  #unknown(exchange: Exchange, name: string, encoding: PrpcEncoding, statuses: PrpcStatuses): void {
    const call = this.#pipeline.open(UNKNOWN_PROCEDURE, 'prpc', exchange.connection, exchange.response);
    const hint = this.#hints?.find(exchange.target.path);
    // Clients compare the text, so the hint has a field of its own. In protobuf, a name that nobody has gets upstream's bytes.
    const shown = encoding === 'json' || hint?.known === true ? hint?.text : undefined;
    this.#fail(exchange, call, new ServiceError('NOT_FOUND', `Service not found: ${name}`), encoding, statuses, shown);
  }

  #call(exchange: Exchange, entry: PrpcEntry, verb: string, mode: PrpcMode): void {
    const { request, target } = exchange;
    const call = this.#pipeline.open(entry.procedure, 'prpc', exchange.connection, exchange.response);
    if (entry.postOnly && verb !== 'POST') {
      this.#fail(
        exchange,
        call,
        invalidArgument(`${entry.method.name} takes POST only`),
        mode.dispatch,
        entry.statuses,
      );
      return;
    }
    const { fields } = entry.method.input;
    const arrived = (body: Uint8Array): void => {
      const encoding = encodingOf(mode, body);
      this.#dispatch(exchange, entry, call, encoding, () => {
        if (verb !== 'POST') {
          const parameters = fields.map(({ name }) => name);
          if (body.length > 0) checkGetBody(body, parameters);
          return decodeQuery(entry, target.query);
        }
        const message = decodeBody(entry, mode, encoding, body);
        entry.unread.checkPostQuery(message, target.query);
        return message;
      });
    };
    const fail = (error: unknown): void => this.#fail(exchange, call, error, mode.beforeDispatch, entry.statuses);
    const read = (): void => {
      if (verb !== 'POST' && fields.length === 0) arrived(NO_BODY);
      else readBody(request, call, entry.maxBody, this.#limits, arrived, fail);
    };
    this.#pipeline.admit(call, read, (error, stage) => {
      this.#fail(exchange, call, error, stage === 'evidence' ? mode.beforeDispatch : mode.dispatch, entry.statuses);
    });
  }

  #dispatch(
    exchange: Exchange,
    entry: PrpcEntry,
    call: Call,
    encoding: PrpcEncoding,
    decode: () => MessageShape<DescMessage>,
  ): void {
    this.#pipeline.perform(
      call,
      () => entry.handler(decode(), call),
      null,
      (response) => {
        try {
          this.#respond(exchange, entry, call, encoding, response);
        } catch (error) {
          this.#fail(exchange, call, error, encoding, entry.statuses);
        }
      },
      (error) => this.#fail(exchange, call, namingField(error), encoding, entry.statuses),
    );
  }

  #respond(
    exchange: Exchange,
    entry: PrpcEntry,
    call: Call,
    encoding: PrpcEncoding,
    response: MessageInitShape<DescMessage>,
  ): void {
    const { output } = entry.method;
    if (entry.rawBody !== null && wantsRawBody(exchange)) {
      const raw = entry.rawBody(create(output, response) as never);
      this.#pipeline.settle(call, null);
      this.#responder.send(exchange, 200, BINARY_TYPE, raw);
      return;
    }
    const body =
      encoding === 'json'
        ? encodeOnce(output, 'prpc', response, () => encodePrpcJson(output, response))
        : encodeOnce(output, 'proto', response, () => toBinary(output, create(output, response)));
    this.#pipeline.settle(call, null);
    this.#responder.send(exchange, 200, encoding === 'json' ? JSON_TYPE : BINARY_TYPE, body);
  }

  #fail(
    exchange: Exchange,
    call: Call,
    error: unknown,
    encoding: PrpcEncoding,
    statuses: PrpcStatuses,
    hint?: string,
  ): void {
    const wire = this.#pipeline.settle(call, error);
    if (wire === null) return;
    const status = statuses[wire.code] ?? 400;
    if (encoding === 'json')
      this.#responder.send(
        exchange,
        status,
        JSON_TYPE,
        encodePrpcErrorJson(wire.message, wire.code, hint, wire.kmsCode, wire.reason),
      );
    else
      this.#responder.send(
        exchange,
        status,
        BINARY_TYPE,
        encodePrpcErrorBinary(wire.message, binaryCode(wire.code), hint, wire.kmsCode, wire.reason),
      );
  }
}

/** An unknown method is answered in protobuf without a code, so that the bytes equal those of upstream's services. */
function binaryCode(code: ServiceCode): ServiceCode | null {
  return code === 'NOT_FOUND' ? null : code;
}

/** True only when Accept names application/octet-stream: most clients accept anything. */
function wantsRawBody(exchange: Exchange): boolean {
  const accept = headerValue(exchange.request, 'accept');
  return (
    accept !== null && accept.split(',').some((item) => (item.split(';')[0] ?? '').trim().toLowerCase() === BINARY_TYPE)
  );
}
