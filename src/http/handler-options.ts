import type { DescService } from '@bufbuild/protobuf';
import type { Caller } from './caller/caller.ts';
import type { WatchShares } from './caller/shares.ts';
import type { WorkQueue } from '../lib/async/work-queue.ts';
import type { ServiceCode } from '../lib/errors/service-error.ts';
import type { AccessTable } from './access.ts';
import type { Audit } from './audit-record.ts';
import type { BrowserRules } from './browser-door.ts';
import type { MethodBinding, StreamBinding } from './method.ts';
import type { OpenapiDocument } from './rest/openapi-url.ts';
import type { WireError } from './error-map.ts';
import type { PlainRoute } from './rest/plain-route.ts';
import type { ScopeRules } from './scope-gate.ts';

export type StatusByCause = (error: unknown, wire: WireError) => number;

/** Where prpc is mounted on a listener (notes/prpc.md section 1). */
export interface PrpcMount {
  /** `/`, `/prpc` or `/api`. */
  readonly mount: string;
  /** Stripped repeatedly from method names, e.g. `KMS.`; null on listeners without one. */
  readonly trimPrefix: string | null;
  /** Service whose methods are served here, e.g. `GuestAgent`. */
  readonly service: DescService;
  /** HTTP statuses of failed calls by code (default 400 for all of them). */
  readonly statuses?: Partial<Readonly<Record<ServiceCode, number>>>;
  /** By the name of a method whose statuses depend on the cause of a failure. `statuses` comes first. */
  readonly statusByCause?: Readonly<Record<string, StatusByCause>>;
  /** Methods of the service that this path does not have. */
  readonly absent?: readonly string[];
  /** Methods that were removed, with the text of their refusal. */
  readonly removed?: Readonly<Record<string, string>>;
}

export const DEFAULT_HANDLER_LIMITS = {
  /** Largest body or message in bytes, for methods without a limit of their own. */
  body: 64 * 1024,
  /** Milliseconds a handler may take, also the longest deadline a client can ask for. */
  callMs: 30_000,
  /** Calls in flight over all connections of the handler; more are refused with RESOURCE_EXHAUSTED. */
  concurrentCalls: 1024,
  /** Bytes of requests and unsent answers held in memory at one time, over all connections. */
  bufferedBodies: 128 * 1024 * 1024,
  /** Part of those calls and bytes that one unattested peer may hold; see Shares. */
  peerShare: 0.25,
  /** Milliseconds an HTTP/2 request may take to arrive; HTTP/1.1 requests are timed by the listener. */
  bodyMs: 30_000,
};
export type HandlerLimits = Readonly<typeof DEFAULT_HANDLER_LIMITS>;

export type ListenerName = OpenapiDocument | 'limited' | 'read-only' | 'health';

/** Everything one listener serves: all doors over one pipeline. */
export interface HandlerOptions {
  /**
   * Which listener this is, for the hints to requests that reach no method (default: no hints). Only `admin`, whose callers
   * are authenticated before they get here, serves methods with ACCESS_ADMINISTRATOR.
   */
  readonly listener?: ListenerName;
  readonly bindings: readonly MethodBinding[];
  /** Long-lived server streams. As many as `concurrentCalls` may be open, beside those calls. */
  readonly streams?: readonly StreamBinding[];
  readonly prpc: readonly PrpcMount[];
  readonly plain: readonly PlainRoute[];
  readonly access: AccessTable;
  /** Errors it throws are dropped: no answer waits for the log. */
  readonly audit: Audit;
  /** Lower-case hex app id of an attested caller, for the audit record (default null for everybody). */
  readonly appIdOf?: (caller: Caller) => string | null;
  readonly limits?: Partial<HandlerLimits>;
  readonly watchShares?: WatchShares;
  /** For the methods whose rules set `expensive`. The listeners of a process share one (default: one of its own). */
  readonly queue?: WorkQueue;
  /** Runs expensive work, such as decoding a large body, when it is the sender's turn (default: at once). */
  readonly inTurn?: (sender: string, work: () => void) => void;
  /** The same for attested callers, so that they wait behind no stranger (default: `inTurn`). */
  readonly inAttestedTurn?: (sender: string, work: () => void) => void;
  /** Added to every response, e.g. `X-App-Version`. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Serve the Connect, gRPC and gRPC-Web doors with gRPC health and reflection (default true). */
  readonly connect?: boolean;
  /** Limits for browsers, on listeners without authentication (default: browsers are clients like any other). */
  readonly browsers?: BrowserRules;
  /** Rights that requests need, besides the access rules of methods (default: none). */
  readonly scopes?: ScopeRules;
  /** Status reported by gRPC health (default: serving). */
  readonly serving?: () => boolean | Promise<boolean>;
  /** Callers also learn the causes of internal errors; for the machine itself and its administrators (default false). */
  readonly showCauses?: boolean;
}
