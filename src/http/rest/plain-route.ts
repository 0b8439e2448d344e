import type { Readable } from 'node:stream';
import type { Call } from '../call.ts';
import type { SharedBody } from '../respond.ts';

/** A request to a documented plain URL. */
export interface PlainRequest {
  readonly method: string;
  /** Path without query. */
  readonly path: string;
  readonly query: URLSearchParams;
  /** Empty unless the route takes POST. */
  readonly body: Uint8Array;
  /** As in `Exchange`. */
  readonly scopes: ReadonlySet<string> | null;
  readonly call: Call;
}

export interface PlainResponse {
  readonly status: number;
  readonly contentType: string;
  /** A stream is sent as it comes, and destroyed when the client leaves. */
  readonly body: string | Uint8Array | Readable | SharedBody;
  readonly headers?: Readonly<Record<string, string>>;
  /** Runs once the response has been handed to the kernel; `/finish` uses it to switch listeners after answering. */
  readonly afterSent?: () => void;
}

/** A documented plain URL; errors thrown by `handle` go through the same error map as those of every protocol. */
export interface PlainRoute {
  /** Name in the access table, audit records and metrics, e.g. `plain/GetQuote`. */
  readonly procedure: string;
  /** `GET` also serves HEAD. */
  readonly verb: 'GET' | 'POST';
  /** Largest body of a POST in bytes (default: the listener's limit). */
  readonly maxBody?: number;
  readonly path: string;
  /** `path` ends in a slash, and one more segment follows. */
  readonly withName?: true;
  /** The parameters that it reads from the query. A request that has data in its body instead is refused. */
  readonly parameters?: readonly string[];
  /** Leaves a request to the prpc handler when it returns true, e.g. for `?encoding=hex`. */
  readonly declines?: (query: URLSearchParams) => boolean;
  readonly handle: (request: PlainRequest) => PlainResponse | Promise<PlainResponse>;
}
