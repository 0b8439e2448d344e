import type { IncomingHttpHeaders } from 'node:http';
import type { ContextKey, ContextValues, HandlerContext } from '@connectrpc/connect';
import type { VerifiedAttestation } from '../attestation/evidence/verified.ts';
import { ServiceError } from '../lib/errors/service-error.ts';
import { Trace } from '../lib/log/trace.ts';
import { NOT_ATTESTED } from './access.ts';
import type { Door } from './audit-record.ts';
import { BodyClaim } from './body-claim.ts';
import { type Caller, type CallerEvidence, unattested } from './caller/caller.ts';
import type { Shares } from './caller/shares.ts';
import type { TlsSession } from './caller/tls-session.ts';
import type { Connection, HttpResponse } from './connection.ts';
import { whenClosed } from './unsent-answers.ts';

const CALL: ContextKey<Call | null> = { id: Symbol('call'), defaultValue: null };

/** The call that a handler's context belongs to: who calls, over which connection, and until when. */
export function callOf({ values }: Pick<HandlerContext, 'values'>): Call {
  const call = values.get(CALL);
  if (call === null) throw new TypeError('this context belongs to no call');
  return call;
}

/** The evidence of the caller of a method with ACCESS_ATTESTED. @throws ServiceError UNAUTHORIZED without any */
export function evidenceOf(context: Pick<HandlerContext, 'values'>): VerifiedAttestation {
  const { evidence } = callOf(context).caller;
  if (evidence.status !== 'verified') throw new ServiceError('UNAUTHORIZED', NOT_ATTESTED);
  return evidence.verified;
}

export const clientHasGone = (): ServiceError => new ServiceError('DEADLINE_EXCEEDED', 'the client has gone');

/** As Connect's `createContextValues`, whose import would load that library into every agent. */
class Values implements ContextValues {
  readonly #values = new Map<symbol, unknown>();

  get<T>({ id, defaultValue }: ContextKey<T>): T {
    return this.#values.has(id) ? (this.#values.get(id) as T) : defaultValue;
  }

  set<T>({ id }: ContextKey<T>, value: T): this {
    this.#values.set(id, value);
    return this;
  }

  delete({ id }: ContextKey<unknown>): this {
    this.#values.delete(id);
    return this;
  }
}

/** One call, on any protocol. */
export class Call {
  /** `package.Service/Method`. */
  readonly procedure: string;
  readonly door: Door;
  readonly connection: Connection;
  readonly response: HttpResponse;
  readonly trace: Trace | null;
  readonly values: ContextValues = new Values().set(CALL, this);
  /** Milliseconds, monotonic. */
  readonly startedAt: number = performance.now();
  /** Set by the gate, before any handler can see the call. */
  caller: Caller;
  /** The client's own deadline, as in `HandlerContext`. */
  timeoutMs: HandlerContext['timeoutMs'] = () => undefined;
  /** The deadline that counts, on the clock of `startedAt`. */
  deadline = Infinity;
  /** Stops counting the call among the listener's calls in progress; null while it is not counted. */
  releaseSlot: (() => void) | null = null;

  /** Evidence of the machine the call is about; null for that of the caller. */
  #subject: CallerEvidence | null = null;
  #settled = false;
  #claim: BodyClaim | null = null;
  #controller: AbortController | null = null;
  #abortReason: ServiceError | null = null;

  constructor(procedure: string, door: Door, connection: Connection, response: HttpResponse) {
    this.procedure = procedure;
    this.door = door;
    this.connection = connection;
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

  /** Tells the audit record whom the call is about when the request, and not the connection, has the evidence. */
  concerns(evidence: CallerEvidence): void {
    this.#subject = evidence;
  }

  /** Those of the request, by their names in lower case. */
  get headers(): IncomingHttpHeaders {
    return this.response.req.headers;
  }

  /** The TLS connection it came over; null in cleartext. */
  get session(): TlsSession | null {
    return this.connection.session;
  }

  /** Milliseconds until the deadline; a later response is not sent. */
  get waitMs(): number {
    return Math.max(0, this.deadline - performance.now());
  }

  /** For a handler that bounds its waiting callers itself, so that a crowd of them keeps no other call out. */
  waitApart(): void {
    this.releaseSlot?.();
  }

  /** Aborted when the client disconnects or the deadline passes. It is made on first use, since most calls need none. */
  get signal(): AbortSignal {
    if (this.#controller === null) {
      this.#controller = new AbortController();
      if (this.#abortReason !== null) this.#controller.abort(this.#abortReason);
      else whenClosed(this.response, () => this.#settled || this.abort(clientHasGone()));
    }
    return this.#controller.signal;
  }

  /** Only the first reason counts. */
  abort(reason: ServiceError): void {
    this.#abortReason ??= reason;
    this.#controller?.abort(this.#abortReason);
  }

  /** The bytes that the request holds of the listener's budget; null before its body is read. */
  get claim(): BodyClaim | null {
    return this.#claim;
  }

  /** Opens that claim. It ends with the call, and that of a settled call gets no bytes. */
  claimBody(shares: Shares): BodyClaim {
    this.#claim ??= new BodyClaim(shares, this.connection.peerKey, this.attested);
    if (this.#settled) this.#claim.release();
    return this.#claim;
  }

  /** True once the outcome is decided and recorded. */
  get settled(): boolean {
    return this.#settled;
  }

  /** For the pipeline. Releases the request's bytes, however the call has ended. */
  settle(): void {
    this.#settled = true;
    this.#claim?.release();
  }
}
