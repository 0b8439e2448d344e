import { AsyncLocalStorage } from 'node:async_hooks';

export const REQUEST_ID = 'x-request-id';

/** A position in a trace (https://www.w3.org/TR/trace-context/). Ids are lower-case hex. */
export interface SpanContext {
  readonly traceId: string;
  readonly spanId: string;
  readonly traceFlags: number;
}

export type SpanAttributes = Readonly<Record<string, string | undefined>>;

export interface Span {
  readonly context: SpanContext;
  /** @param failure a code, never a message: messages can quote key names */
  end(failure: string | null, attributes: SpanAttributes): void;
}

/** Starts a span; null for one that is not wanted. */
export type Tracer = (name: string, kind: 'server' | 'internal', parent: SpanContext | null) => Span | null;

const TRACEPARENT = /^(?!ff)([0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(-|$)/;
/** Covers UUIDs and the ids of nginx, HAProxy and AWS. Needs no escaping in a header or a log line. */
const VALID_REQUEST_ID = /^[\w.:=+/@;|-]{1,128}$/;

const running = new AsyncLocalStorage<Trace | null>();
let tracer: Tracer | null = null;

/** Sets the tracer of this process. Without one, the ids of clients are still logged and passed on. */
export function useTracer(next: Tracer | null): void {
  tracer = next;
}

/** The ids that connect a call with the logs and spans of other services. They are the client's word. */
export class Trace {
  readonly requestId: string | undefined;
  /** Our own span, or without one the client's. */
  readonly context: SpanContext | null;
  readonly #span: Span | null;
  #hasEnded = false;

  private constructor(requestId: string | undefined, parent: SpanContext | null, span: Span | null) {
    this.requestId = requestId;
    this.context = span?.context ?? parent;
    this.#span = span;
  }

  /** null when there is nothing to follow, which costs a call nothing. Malformed headers are ignored. */
  static ofCall(procedure: string, headers: Readonly<Record<string, unknown>>): Trace | null {
    const id = headers[REQUEST_ID];
    const requestId = typeof id === 'string' && VALID_REQUEST_ID.test(id) ? id : undefined;
    const parent = parseTraceparent(headers['traceparent']);
    const span = tracer?.(procedure, 'server', parent) ?? null;
    return requestId === undefined && parent === null && span === null ? null : new Trace(requestId, parent, span);
  }

  /** That of the call being served. Timers and sockets inherit one and outlive it, so an ended one does not count. */
  static get current(): Trace | null {
    const trace = running.getStore() ?? null;
    return trace === null || trace.#hasEnded ? null : trace;
  }

  child(name: string): Trace {
    const span = this.#span === null ? null : (tracer?.(name, 'internal', this.context) ?? null);
    return new Trace(this.requestId, this.context, span);
  }

  end(failure: string | null, attributes: SpanAttributes = {}): void {
    this.#hasEnded = true;
    this.#span?.end(failure, attributes);
  }
}

/** Makes `trace` the current one for `work`. Queues need this: they run their entries in the context of the first. */
export function withTrace<T>(trace: Trace | null, work: () => T): T {
  return (running.getStore() ?? null) === trace ? work() : running.run(trace, work);
}

/** Headers that pass the current call's ids on. For a KMS or a policy service, not for vendors' services. */
export function traceHeaders(): Readonly<Record<string, string>> {
  const { requestId, context } = Trace.current ?? {};
  return {
    ...(requestId && { [REQUEST_ID]: requestId }),
    ...(context && { traceparent: `00-${context.traceId}-${context.spanId}-0${context.traceFlags & 3}` }),
  };
}

function parseTraceparent(header: unknown): SpanContext | null {
  const match = typeof header === 'string' ? TRACEPARENT.exec(header) : null;
  if (match === null) return null;
  const [, version, traceId = '', spanId = '', flags = '', more] = match;
  // Only later versions may have further fields.
  return version === '00' && more !== '' ? null : { traceId, spanId, traceFlags: Number.parseInt(flags, 16) };
}
