import { randomUUID } from 'node:crypto';
import { type Caller, peerText } from './caller/caller.ts';
import { ServiceError } from '../lib/errors/service-error.ts';
import { withContext } from '../lib/errors/with-context.ts';
import { REQUEST_ID } from '../lib/log/trace.ts';
import type { AccessTable } from './access.ts';
import { Call } from './call.ts';
import { REFLECTION_PROCEDURES } from './connect/own-procedures.ts';
import { toWireError, type WireError } from './error-map.ts';
import type { Audit, Door } from './audit-record.ts';
import type { Exchange } from './exchange.ts';
import type { CallInterceptor, CallRequest } from './interceptors.ts';

export interface PipelineOptions {
  readonly access: AccessTable;
  /** Every caller of this listener is an administrator. */
  readonly isAdmin: boolean;
  readonly interceptors: readonly CallInterceptor[];
  readonly audit: Audit;
  readonly appIdOf: (caller: Caller) => string | null;
  readonly showCauses: boolean;
}

/** The steps of a call on every protocol: `open`, `gate`, the interceptors around its handler, and `settle`. */
export class Pipeline {
  /** The outermost is first, as in Connect. */
  readonly interceptors: readonly CallInterceptor[];
  readonly #options: PipelineOptions;

  constructor(options: PipelineOptions) {
    this.#options = options;
    this.interceptors = options.interceptors;
  }

  /** Creates a call and starts its clock. Every call must be settled. */
  open(procedure: string, door: Door, { connection, response }: Exchange): Call {
    const call = new Call(procedure, door, connection, response);
    if (call.trace?.requestId !== undefined) answerWithId(call, call.trace.requestId);
    return call;
  }

  /** Identifies the caller and checks access, before the body is read. A procedure without a rule is denied. */
  async gate(call: Call): Promise<void> {
    const { procedure } = call;
    call.caller = await call.connection.caller();
    const { evidence } = call.caller;
    // The schema is public. A client that cannot read it reports a missing service, and never sees this refusal.
    if (evidence.status === 'refused' && !REFLECTION_PROCEDURES.includes(procedure))
      throw withContext(evidence.error, 'invalid quote');
    const rule = this.#options.access.get(procedure);
    if (rule === undefined) throw new ServiceError('UNAUTHORIZED', `no access rule for ${procedure}`);
    if (rule.kind === 'anonymous') return;
    if (rule.kind === 'attested' && evidence.status === 'verified') return;
    if (rule.kind === 'administrator' && this.#options.isAdmin) return;
    throw new ServiceError('UNAUTHORIZED', rule.refusal);
  }

  /** Runs a handler inside the interceptors, for the protocols that Connect's router does not serve. */
  intercept<Response>({ values }: Call, handler: () => Promise<Response>): Promise<Response> {
    const first = this.interceptors.reduceRight<(request: CallRequest) => Promise<Response>>(
      (next, interceptor) => interceptor(next),
      handler,
    );
    return first({ contextValues: values });
  }

  /**
   * Writes the audit record. Returns the error to send, null for success. Further outcomes of the same call are
   * dropped.
   */
  settle(call: Call, error: unknown): WireError | null {
    const wire = error === null ? null : toWireError(error, this.#options.showCauses);
    if (call.settled) return wire;
    call.settle();
    if (wire?.connectCode === 'unavailable') call.connection.dismiss?.();
    try {
      this.#record(call, error, wire);
    } catch {
      // A record that cannot be written must not cost the caller its answer. The audit function itself counts lost
      // records.
    }
    return wire;
  }

  #record(call: Call, error: unknown, wire: WireError | null): void {
    const { appIdOf, audit } = this.#options;
    const { subject, trace } = call;
    const { evidence } = subject;
    const record = {
      procedure: call.procedure,
      door: call.door,
      peer: peerText(call.connection.peer),
      code: wire === null ? 'OK' : wire.code,
      durationMs: performance.now() - call.startedAt,
      appId: evidence.status === 'verified' ? appIdOf(subject) : null,
      platform: evidence.status === 'verified' ? evidence.verified.variant : null,
    };
    if (trace === null && wire === null) return audit(record, null);
    const requestId = trace?.requestId ?? (wire === null ? undefined : answerWithId(call, randomUUID()));
    trace?.end(wire?.code ?? null, {
      'rpc.system.name': call.door === 'connect' ? 'connectrpc' : call.door,
      'rpc.method': call.procedure,
      'dstack.request_id': requestId,
      'dstack.app_id': record.appId ?? undefined,
      'dstack.platform': record.platform ?? undefined,
    });
    const { traceId, spanId } = trace?.context ?? {};
    audit({ ...record, requestId, traceId, spanId }, error === null ? null : asError(error));
  }
}

function answerWithId({ response }: Call, requestId: string): string {
  if (!response.headersSent) response.setHeader(REQUEST_ID, requestId);
  return requestId;
}

function asError(error: unknown): Error {
  return error instanceof Error ? error : new Error(`thrown: ${typeof error}`);
}
