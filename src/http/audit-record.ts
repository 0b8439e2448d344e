/** The protocol of a call. It never decides who may call. */
export type Door = 'connect' | 'grpc' | 'grpc-web' | 'prpc' | 'plain';

/** One finished call. Written for every door, refusals included; holds no payload and no secret. */
export interface AuditRecord {
  readonly procedure: string;
  readonly door: Door;
  readonly peer: string;
  /** 'OK' or a ServiceCode. */
  readonly code: string;
  /** Milliseconds. */
  readonly durationMs: number;
  /** Lower-case hex app id of an attested caller, or null. */
  readonly appId: string | null;
  /** Platform of an attested caller, such as `dstack-tdx`, or null. */
  readonly platform: string | null;
  /** The client's `x-request-id`; a failed call without one gets a new one. */
  readonly requestId?: string | undefined;
  readonly traceId?: string | undefined;
  /** Our span where traces are exported, else the client's. */
  readonly spanId?: string | undefined;
}

/** Keeps the record of a call. `error` is what really went wrong, for the log only; null on success. */
export type Audit = (record: AuditRecord, error: Error | null) => void;
