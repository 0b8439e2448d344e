import { create, type DescMessage, type MessageInitShape, toBinary } from '@bufbuild/protobuf';
import { invalidArgument, type ServiceCode, ServiceError } from '../../lib/errors/service-error.ts';
import { type BodyLimits, NO_BODY, readBody } from '../body.ts';
import type { Call } from '../call.ts';
import { type Exchange, headerValue, type ProtocolHandler } from '../exchange.ts';
import type { HandlerOptions, StatusByCause } from '../handler-options.ts';
import type { RouteHints } from '../hints/route-hints.ts';
import { encodeOnce } from '../large-answers.ts';
import type { Pipeline } from '../pipeline.ts';
import { PrpcContext } from './context.ts';
import { decodeGet, decodePost } from './decode-request.ts';
import { encodePrpcErrorBinary, encodePrpcErrorJson } from './encode-error.ts';
import { encodePrpcJson } from './encode-json.ts';
import { namingField } from './field-error.ts';
import { formHint } from './form-hint.ts';
import { prpcMethodName } from './method-name.ts';
import { methodTable, type PrpcEntry, type PrpcStatuses } from './method-table.ts';
import { encodingOf, type PrpcEncoding, prpcMode, type PrpcMode } from './mode.ts';
import { withUpstreamNumbers } from './upstream-numbers.ts';
import type { Responder } from '../respond.ts';

type Answer = MessageInitShape<DescMessage>;

const BINARY_TYPE = 'application/octet-stream';
const CONTENT_TYPES = { json: 'application/json', protobuf: BINARY_TYPE } as const;
/** Procedure name in audit records and metrics for calls to unknown methods; the requested name is not recorded. */
const UNKNOWN_PROCEDURE = 'prpc/unknown';

/** The prpc dialect: `<mount>/[Prefix.]Method`, JSON with hex bytes or plain protobuf (notes/prpc.md). */
export function prpcHandler(
  pipeline: Pipeline,
  responder: Responder,
  limits: BodyLimits,
  { prpc: mounts, bindings }: Pick<HandlerOptions, 'prpc' | 'bindings'>,
  hints: RouteHints | null,
): ProtocolHandler {
  /** Tables by path up to the last slash (`` for the mount `/`). */
  const tables = new Map(
    mounts.map((mount) => [mount.mount === '/' ? '' : mount.mount, methodTable(mount, bindings, limits.size)]),
  );
  if (tables.size < mounts.length) throw new TypeError('two services are mounted on one path');
  /** Methods by `<Service>.<Method>`, which every listener serves below `/prpc`. The first mount that has one wins. */
  const qualified = new Map<string, PrpcEntry>();
  for (const { entries } of [...tables.values()].toReversed())
    for (const [name, entry] of entries) qualified.set(`${entry.method.parent.name}.${name}`, entry);

  function failure(exchange: Exchange, call: Call, statuses: PrpcStatuses, byCause?: StatusByCause) {
    return (error: unknown, encoding: PrpcEncoding, hint?: string): void => {
      const wire = pipeline.settle(call, error);
      if (wire === null) return;
      const { message, code, kmsCode, reason } = wire;
      const body =
        encoding === 'json'
          ? encodePrpcErrorJson(message, code, hint, kmsCode, reason)
          : encodePrpcErrorBinary(message, binaryCode(code), hint, kmsCode, reason);
      responder.send(exchange, statuses[code] ?? byCause?.(error, wire) ?? 400, CONTENT_TYPES[encoding], body);
    };
  }

  function refuseUnknown(exchange: Exchange, name: string, encoding: PrpcEncoding, statuses: PrpcStatuses): void {
    const fail = failure(exchange, pipeline.open(UNKNOWN_PROCEDURE, 'prpc', exchange), statuses);
    const hint = hints?.find(exchange.target.path);
    // Clients compare the text, so the hint has a field of its own. In protobuf, a name that nobody has gets upstream's bytes.
    const shown = encoding === 'json' || hint?.known === true ? hint?.text : undefined;
    fail(new ServiceError('NOT_FOUND', `Service not found: ${name}`), encoding, shown);
  }

  async function serve(exchange: Exchange, entry: PrpcEntry, verb: string, mode: PrpcMode): Promise<void> {
    const { method } = entry;
    const call = pipeline.open(entry.procedure, 'prpc', exchange);
    const fail = failure(exchange, call, entry.statuses, entry.statusByCause);
    let body: Uint8Array = NO_BODY;
    try {
      if (entry.postOnly && verb !== 'POST') throw invalidArgument(`${method.name} takes POST only`);
      await pipeline.gate(call);
      if (verb === 'POST' || method.input.fields.length > 0)
        body = await readBody(exchange.request, call, entry.maxBody, limits);
    } catch (error) {
      return fail(error, mode.dispatch);
    }
    const encoding = encodingOf(mode, body);
    try {
      const { query } = exchange.target;
      const request = verb === 'POST' ? decodePost(entry, mode, encoding, body, query) : decodeGet(entry, body, query);
      const context = new PrpcContext(method, call);
      respond(
        exchange,
        entry,
        call,
        encoding,
        await pipeline.intercept(call, async () => entry.handler(request, context)),
      );
    } catch (error) {
      fail(namingField(error), encoding, encoding === 'json' ? formHint(entry, body) : undefined);
    }
  }

  function respond(exchange: Exchange, entry: PrpcEntry, call: Call, encoding: PrpcEncoding, response: Answer): void {
    const { output } = entry.method;
    if (entry.rawField !== undefined && wantsRawBody(exchange)) {
      const raw: Uint8Array = Reflect.get(create(output, response), entry.rawField.localName);
      pipeline.settle(call, null);
      responder.send(exchange, 200, BINARY_TYPE, raw);
      return;
    }
    const body =
      encoding === 'json'
        ? encodeOnce(output, 'prpc', response, () => encodePrpcJson(output, response))
        : encodeOnce(output, 'proto', response, () =>
            withUpstreamNumbers(toBinary(output, create(output, response)), entry.numbers.response),
          );
    pipeline.settle(call, null);
    responder.send(exchange, 200, CONTENT_TYPES[encoding], body);
  }

  return (exchange) => {
    const verb = exchange.request.method;
    if (verb !== 'POST' && verb !== 'GET' && verb !== 'HEAD') return false;
    const { path, query } = exchange.target;
    const slash = path.lastIndexOf('/');
    const mount = path.slice(0, slash);
    const table = tables.get(mount);
    if ((table === undefined && mount !== '/prpc') || slash < 0) return false;
    const segment = path.slice(slash + 1);
    const name = prpcMethodName(segment, table?.trimPrefix ?? null);
    if (name === null) return false;
    const mode = prpcMode(verb, query, headerValue(exchange.request, 'content-type'));
    let entry = table?.entries.get(name);
    if (mount === '/prpc') entry ??= qualified.get(prpcMethodName(segment, null) ?? '');
    if (entry !== undefined) void serve(exchange, entry, verb, mode);
    else if (table !== undefined) refuseUnknown(exchange, name, mode.dispatch, table.statuses);
    else return false;
    return true;
  };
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
