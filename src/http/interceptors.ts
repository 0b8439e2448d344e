// The interceptors of every unary call. Connect's router takes them as they are, and prpc and the plain URLs apply the same list.
import type { ContextValues } from '@connectrpc/connect';
import type { WorkQueue } from '../lib/async/work-queue.ts';
import { ServiceError } from '../lib/errors/service-error.ts';
import { withTrace } from '../lib/log/trace.ts';
import { type Call, callOf } from './call.ts';
import type { Shares } from './caller/shares.ts';

export interface CallRequest {
  readonly contextValues: ContextValues;
}

/** A Connect `Interceptor` that needs no message, and so also fits a plain URL. */
export type CallInterceptor = <Request extends CallRequest, Response>(
  next: (request: Request) => Promise<Response>,
) => (request: Request) => Promise<Response>;

const callIn = ({ contextValues }: CallRequest): Call => callOf({ values: contextValues });

/** Fails a call at its client's deadline, or after `callMs` if that is earlier. */
export const deadline =
  (callMs: number): CallInterceptor =>
  (next) =>
  async (request) => {
    const call = callIn(request);
    const waitMs = Math.max(0, Math.min(call.timeoutMs() ?? callMs, callMs));
    call.deadline = performance.now() + waitMs;
    const late = Promise.withResolvers<never>();
    const timer = setTimeout(() => {
      const error = new ServiceError('DEADLINE_EXCEEDED', `no answer within ${Math.round(waitMs)} ms`);
      late.reject(error);
      call.abort(error);
    }, waitMs);
    try {
      return await Promise.race([next(request), late.promise]);
    } finally {
      clearTimeout(timer);
    }
  };

/** Limits the calls in progress. It comes after `deadline`, so a handler that overruns counts until it really ends. */
export const concurrencyLimit =
  (calls: Shares): CallInterceptor =>
  (next) =>
  async (request) => {
    const call = callIn(request);
    const {
      attested,
      connection: { peerKey },
    } = call;
    if (!calls.take(peerKey, attested, 1)) throw new ServiceError('RESOURCE_EXHAUSTED', 'too many calls in progress');
    call.releaseSlot = () => {
      call.releaseSlot = null;
      calls.giveBack(peerKey, attested, 1);
    };
    try {
      return await next(request);
    } finally {
      call.releaseSlot?.();
    }
  };

/** Lets the calls of these procedures wait in `queue`. One that has ended meanwhile is not carried out. */
export const queueing =
  (procedures: ReadonlySet<string>, queue: WorkQueue): CallInterceptor =>
  (next) =>
  async (request) => {
    const call = callIn(request);
    if (procedures.has(call.procedure)) {
      await new Promise<void>((begin) => queue(call.connection.peerKey, begin));
      call.signal.throwIfAborted();
    }
    return next(request);
  };

/** Passes the call's request id and trace on to its log lines and outbound requests. */
export const tracing: CallInterceptor = (next) => (request) => withTrace(callIn(request).trace, () => next(request));
