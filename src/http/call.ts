import { type Caller, type CallerEvidence, unattested } from './caller/caller.ts';
import type { TlsSession } from './caller/tls-session.ts';
import { ServiceError } from '../lib/errors/service-error.ts';
import type { Abortable } from '../lib/async/call-scheduler.ts';
import { Trace } from '../lib/log/trace.ts';
import type { BodyClaim } from './body-claim.ts';
import type { Connection, HttpResponse } from './connection.ts';
import type { CallContext, Door } from './method.ts';

/**
 * One call on its way through the pipeline. The abort signal is created only when a handler asks for it: most do not,
 * and creating one costs more than everything else here.
 */
export class Call implements CallContext {
  readonly procedure: string;
  readonly door: Door;
  readonly connection: Connection;
  readonly response: HttpResponse;
  readonly trace: Trace | null;
  /** Milliseconds, monotonic. */
  readonly startedAt: number;
  /** Set by the pipeline before any handler can see the call. */
  caller: Caller;
  /** Evidence of the machine the call is about; null for that of the caller. */
  #subject: CallerEvidence | null = null;
  /** True once the outcome is decided and recorded. */
  settled = false;
  /** Bytes its body holds of the buffer budget, until the call is settled. */
  claim: BodyClaim | null = null;
  /** Gives back its place among the calls in progress; null while it has none. */
  leavePlace: (() => void) | null = null;

  /** Deadline, in milliseconds of the same clock. */
  #answerBy = 0;
  #controller: AbortController | null = null;
  #abortReason: ServiceError | null = null;
  #isWatched = false;

  constructor(procedure: string, door: Door, connection: Connection, response: HttpResponse) {
    this.procedure = procedure;
    this.door = door;
    this.connection = connection;
    this.startedAt = performance.now();
    this.caller = unattested(connection.peer);
    this.response = response;
    this.trace = Trace.ofCall(procedure, response.req.headers);
  }

  /** True when the caller's evidence was verified. */
  get attested(): boolean {
    return this.caller.evidence.status === 'verified';
  }

  /** Whom the audit record names. */
  get subject(): Caller {
    return this.#subject === null ? this.caller : { peer: this.caller.peer, evidence: this.#subject };
  }

  header(name: string): string | string[] | undefined {
    return this.response.req.headers[name];
  }

  concerns(evidence: CallerEvidence): void {
    this.#subject = evidence;
  }

  waitApart(): void {
    this.leavePlace?.();
  }

  get session(): TlsSession | null {
    return this.connection.session;
  }

  get waitMs(): number {
    return Math.max(0, this.#answerBy - performance.now());
  }

  /** Sets the deadline to `ms` milliseconds from now. For the pipeline, before the handler runs. */
  waitFor(ms: number): void {
    this.#answerBy = performance.now() + ms;
  }

  get signal(): AbortSignal {
    if (this.#controller === null) {
      this.#controller = new AbortController();
      if (this.#abortReason !== null) this.#controller.abort(this.#abortReason);
      else this.#watchClient();
    }
    return this.#controller.signal;
  }

  watch(): Abortable {
    this.#watchClient();
    return this;
  }

  throwIfAborted(): void {
    if (this.#abortReason !== null) throw this.#abortReason;
  }

  /** Aborts the handler's signal, if it uses one. Only the first reason counts. */
  abort(reason: ServiceError): void {
    this.#abortReason ??= reason;
    this.#controller?.abort(this.#abortReason);
  }

  #watchClient(): void {
    if (this.#isWatched) return;
    this.#isWatched = true;
    this.response.once('close', () => {
      if (!this.settled) this.abort(new ServiceError('DEADLINE_EXCEEDED', 'the client has gone'));
    });
  }
}
