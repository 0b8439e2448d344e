import type { DescMessage, DescMethod, DescMethodUnary, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import type { Abortable } from '../lib/async/call-scheduler.ts';
import type { Caller, CallerEvidence } from './caller/caller.ts';
import type { TlsSession } from './caller/tls-session.ts';

/** The protocol of a call. It never decides who may call. */
export type Door = 'connect' | 'grpc' | 'grpc-web' | 'prpc' | 'plain';

/** Context of a call: everything a handler gets besides the message. */
export interface CallContext {
  readonly caller: Caller;
  /** The TLS connection it came over; null in cleartext. */
  readonly session: TlsSession | null;
  readonly door: Door;
  /** `package.Service/Method`. */
  readonly procedure: string;
  /** Milliseconds until the deadline; a later answer is not sent. */
  readonly waitMs: number;
  /** Aborted when the client disconnects, the deadline passes or the server stops. Created on first use. */
  readonly signal: AbortSignal;
  /** In place of `signal`, which costs more, for a caller that only asks later whether the call is still wanted. */
  watch(): Abortable;
  /**
   * Stops counting the call among the listener's calls in progress. For a handler that bounds its waiting callers itself,
   * so that a crowd of them keeps no other call out.
   */
  waitApart(): void;
  /** A header of the request, by its name in lower case. Headers are gRPC's metadata. */
  header(name: string): string | string[] | undefined;
  /** Tells the audit record whom the call is about when the request, and not the connection, has the evidence. */
  concerns(evidence: CallerEvidence): void;
}

/** One RPC: generated message and context in, response initializer out; synchronous where it can be. */
export type UnaryHandler<I extends DescMessage, O extends DescMessage> = (
  request: MessageShape<I>,
  call: CallContext,
) => MessageInitShape<O> | Promise<MessageInitShape<O>>;

/** A handler bound to its method descriptor; `bindMethod` is the only way to make one, so the types always agree. */
export interface MethodBinding {
  readonly method: DescMethodUnary;
  readonly handler: UnaryHandler<DescMessage, DescMessage>;
  readonly options: MethodOptions<never>;
}

export type FieldNumbers = readonly (readonly [upstream: number, own: number])[];

export interface MethodOptions<O extends DescMessage> {
  /** Largest body in bytes, in any encoding (default: the listener's limit). */
  readonly maxBody?: number;
  /** Refuses GET on the prpc route, which serves it for other methods: a link or an image must not trigger this one. */
  readonly postOnly?: boolean;
  /** Further prpc names of the method, e.g. `getKey`. */
  readonly prpcAliases?: readonly string[];
  /**
   * Fields, as in the proto, that say what the call is about. A request with none of them and an unknown field is
   * refused, since that field is misspelt (default: unknown fields are ignored).
   */
  readonly mainFields?: readonly string[];
  /** Refuses every unknown field that has a value. For the methods that give a key, a certificate or a signature. */
  readonly strict?: boolean;
  /** Fields that upstream's earlier guests send in JSON, and that have no effect. */
  readonly retiredFields?: readonly string[];
  /**
   * The fields that choose the key. Only the form of upstream's SDKs may lack them all. An empty one in a GET, or a
   * `null`, comes from an unset variable.
   */
  readonly nameFields?: readonly string[];
  /** Upstream's numbers of integer fields, each with ours. Binary prpc reads both, and writes both. */
  readonly prpcNumbers?: { readonly request: FieldNumbers; readonly response: FieldNumbers };
  /**
   * Refuses every unknown or repeated field, and every parameter in the query, for a method that must not leave
   * part of a request unread. Implies `postOnly`.
   */
  readonly exact?: boolean;
  /** Body for `Accept: application/octet-stream` on the prpc route; JSON and protobuf only when absent. */
  readonly rawBody?: (response: MessageShape<O>) => Uint8Array;
}

export function bindMethod<I extends DescMessage, O extends DescMessage>(
  method: DescMethodUnary<I, O>,
  handler: UnaryHandler<I, O>,
  options: MethodOptions<O> = {},
): MethodBinding {
  return { method, handler: handler as unknown as MethodBinding['handler'], options };
}

/** Name of a method in access tables, audit records and metrics: `dstack.kms.v1.KMS/GetAppKey`. */
export function procedureName(method: DescMethod): string {
  return `${method.parent.typeName}/${method.name}`;
}
