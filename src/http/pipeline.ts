import { randomUUID } from 'node:crypto';
import { type Caller, peerText } from './caller/caller.ts';
import type { Shares } from './caller/shares.ts';
import { ServiceError } from '../lib/errors/service-error.ts';
import { withContext } from '../lib/errors/with-context.ts';
import { REQUEST_ID, withTrace } from '../lib/log/trace.ts';
import type { AccessTable } from './access.ts';
import { Call } from './call.ts';
import { REFLECTION_PROCEDURES } from './connect/own-procedures.ts';
import { toWireError, type WireError } from './error-map.ts';
import type { Audit } from './audit-record.ts';
import type { Exchange } from './exchange.ts';
import type { Door } from './method.ts';

export interface PipelineOptions {
  readonly access: AccessTable;
  readonly audit: Audit;
  readonly appIdOf: (caller: Caller) => string | null;
  readonly callMs: number;
  readonly calls: Shares;
  readonly showCauses: boolean;
}

/**
 * The one way from a request to a handler, for every door: `open`, `admit` (identify the caller, check access),
 * `perform` (limits, deadline, handler), `settle` (audit, error map).
 *
 * Written with continuations rather than promises: a handler that returns at once is answered in the same tick, which
 * is what makes the doors fast.
 */
export class Pipeline {
  readonly #options: PipelineOptions;

  constructor(options: PipelineOptions) {
    this.#options = options;
  }

  /** Creates a call and starts its clock. Every call must be settled. */
  open(procedure: string, door: Door, { connection, response }: Exchange): Call {
    const call = new Call(procedure, door, connection, response);
    if (call.trace?.requestId !== undefined) answerWithId(call, call.trace.requestId);
    return call;
  }

  /** Identifies the caller and checks access. Exactly one of the two continuations is called. */
  admit(call: Call, proceed: () => void, refuse: (error: unknown) => void): void {
    const caller = call.connection.caller();
    if (!(caller instanceof Promise)) this.#judge(call, caller, proceed, refuse);
    else {
      caller.then((settled) => this.#judge(call, settled, proceed, refuse), refuse);
    }
  }

  #judge(call: Call, caller: Caller, proceed: () => void, refuse: (error: unknown) => void): void {
    call.caller = caller;
    // The schema is public. A client that cannot read it reports a missing service, and never sees this refusal.
    if (caller.evidence.status === 'refused' && !REFLECTION_PROCEDURES.includes(call.procedure)) {
      refuse(withContext(caller.evidence.error, 'invalid quote'));
      return;
    }
    const refusal = this.#refusal(call.procedure, caller);
    if (refusal === null) proceed();
    else refuse(refusal);
  }

  /** Default deny: a procedure without a rule is refused for everybody. */
  #refusal(procedure: string, caller: Caller): ServiceError | null {
    const rule = this.#options.access.get(procedure);
    if (rule === undefined) return new ServiceError('UNAUTHORIZED', `no access rule for ${procedure}`);
    if (rule.kind === 'anonymous' || (rule.kind === 'attested' && caller.evidence.status === 'verified')) return null;
    return new ServiceError('UNAUTHORIZED', rule.refusal);
  }

  /**
   * Runs a handler under the limits. Exactly one of `answer` and `fail` is called, in the same tick if the handler
   * returns at once. `clientMs` is the client's own deadline; null for none.
   *
   * A handler that overruns its deadline counts as a concurrent call until it really ends.
   */
  perform<T>(
    call: Call,
    work: () => T | Promise<T>,
    clientMs: number | null,
    answer: (value: T) => void,
    fail: (error: unknown) => void,
  ): void {
    const { callMs, calls } = this.#options;
    const { peerKey } = call.connection;
    const { attested } = call;
    if (!calls.take(peerKey, attested, 1)) {
      fail(new ServiceError('RESOURCE_EXHAUSTED', 'too many calls in progress'));
      return;
    }
    const ended = (): void => {
      if (call.leavePlace !== null) calls.giveBack(peerKey, attested, 1);
      call.leavePlace = null;
    };
    call.leavePlace = ended;
    const waitMs = clientMs === null ? callMs : Math.max(0, Math.min(clientMs, callMs));
    call.waitFor(waitMs);
    let result: T | Promise<T>;
    try {
      result = withTrace(call.trace, work);
    } catch (error) {
      ended();
      fail(error);
      return;
    }
    if (result instanceof Promise) this.#wait(call, result, waitMs, ended, answer, fail);
    else {
      ended();
      answer(result);
    }
  }

  #wait<T>(
    call: Call,
    result: Promise<T>,
    waitMs: number,
    ended: () => void,
    answer: (value: T) => void,
    fail: (error: unknown) => void,
  ): void {
    let waiting = true;
    const stop = (): boolean => {
      const first = waiting;
      waiting = false;
      clearTimeout(timer);
      return first;
    };
    const timer = setTimeout(() => {
      if (!stop()) return;
      const error = new ServiceError('DEADLINE_EXCEEDED', `no answer within ${Math.round(waitMs)} ms`);
      call.abort(error);
      fail(error);
    }, waitMs);
    result.then(
      (value) => {
        ended();
        if (stop()) answer(value);
        return null;
      },
      (error: unknown) => {
        ended();
        if (stop()) fail(error);
      },
    );
  }

  /**
   * Writes the audit record. Returns the error to send, null for success. Further outcomes of the same call are
   * dropped.
   */
  settle(call: Call, error: unknown): WireError | null {
    const wire = error === null ? null : toWireError(error, this.#options.showCauses);
    if (call.settled) return wire;
    call.settled = true;
    if (wire?.connectCode === 'unavailable') call.connection.dismiss?.();
    call.claim?.release();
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
