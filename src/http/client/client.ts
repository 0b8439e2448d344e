import type { IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import { createSecureContext, type SecureContext } from 'node:tls';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { retryAfterMs } from '../../lib/encoding/retry-after.ts';
import { BodyTooLarge, boundedBytes } from './bounded-body.ts';
import { defaultRoute } from './route.ts';
import type { OpenTransport } from './transport.ts';
import { ConnectionPool } from './connection-pool.ts';
import { NoResponse, noResponse, TimedOut } from './failures.ts';
import { cancelled, HostQueue } from './host-queue.ts';
import { isLookupTimeCounted } from './lookup-time.ts';
import { onAbort } from './on-abort.ts';
import { type Deadline, type PooledRequest, requestPooled } from './pooled.ts';
import { isOutage, pauseAfter } from './rate-limit.ts';

const HOSTS = { capacity: 256, maxKeyLength: 300 };
const REDIRECTS: ReadonlySet<number> = new Set([301, 302, 303, 307, 308]);
const MAX_REDIRECTS = 5;
/** Addresses of one name that a request tries while they report an outage. */
const MAX_ADDRESSES = 4;

export interface HttpRequest extends PooledRequest {
  /** Milliseconds for the whole call: queue, connection, retries and response. With `rateLimit`, for each attempt. */
  readonly timeoutMs: number;
  /** Any of them cancels the request. */
  readonly signals?: readonly AbortSignal[];
  /**
   * SHA-256 of the one certificate that the server must have, in lower-case hex. Its issuer, names and dates are then
   * not checked.
   */
  readonly pin?: string | null;
  /**
   * Whether a status from 502 to 504 sends the request to the name's next address, as a refused connection does. By default
   * only a request without a body goes on.
   */
  readonly failsOver?: boolean;
  /** For servers that report a rate limit in the body of a status 200. `request` then treats that response as a 429. */
  readonly isRateLimit?: (body: Buffer) => boolean;
  /** For hosts that limit by client address: a 429, or a 503 with `Retry-After`, pauses all requests to the host. */
  readonly rateLimit?: {
    /** Milliseconds within which attempts may start; 0 fails at once while the host is paused. */
    readonly waitMs: number;
    /** Whom the request is for: lanes take turns. Requests without one go first. */
    readonly lane?: string | null;
  };
}

export interface HttpResponse<Body = Buffer> {
  readonly status: number;
  /** Names in lower case; headers that were sent more than once are left out. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Body;
}

type ReadBody<Body> = (body: Readable) => Body | Promise<Body>;

/**
 * The outbound HTTP client. It repeats a request that met a rate limit while the pause fits the deadline. Every status
 * is a response; when retries run out, the last response is returned.
 */
export class HttpClient {
  readonly #openTransport: OpenTransport | undefined;
  readonly #authorities: SecureContext | undefined;
  readonly #queues = new BoundedMap<HostQueue>(HOSTS);
  /** By pin, so that a connection serves only requests that would have accepted its certificate. */
  readonly #pools = new Map<string | null, ConnectionPool>();

  /**
   * @param openTransport opens the connections; by default as `HTTPS_PROXY` and `NO_PROXY` say
   * @param pinnedCas certificates in PEM that replace the default CAs, those of `NODE_EXTRA_CA_CERTS` too
   */
  constructor(openTransport: OpenTransport | undefined = defaultRoute(), pinnedCas?: readonly string[]) {
    this.#openTransport = openTransport;
    // Without this option, OpenSSL would accept only a root as a pin.
    this.#authorities = pinnedCas && createSecureContext({ ca: [...pinnedCas], allowPartialTrustChain: true });
  }

  /**
   * The whole response. Redirects are not followed.
   * @throws NoResponse, HostBusy, BodyTooLarge
   */
  request(url: string, request: HttpRequest & { readonly maxBytes: number }): Promise<HttpResponse> {
    return this.#send(url, request, (body) => boundedBytes(body, request.maxBytes));
  }

  /**
   * A response whose body the caller reads, bounds or destroys. The deadline ends with the headers; signals still apply.
   * @throws NoResponse, HostBusy
   */
  stream(url: string, request: HttpRequest): Promise<HttpResponse<Readable>> {
    return this.#send(url, request, (body) => {
      const forget = onAbort(request.signals ?? [], () => body.destroy(cancelled()));
      // An error that comes before the caller reads must not end the process.
      return body.on('error', () => undefined).once('close', forget);
    });
  }

  /** As `stream`, following redirects. Only for public files whose content the caller verifies. */
  async download(url: string, request: Pick<HttpRequest, 'timeoutMs' | 'signals'>): Promise<HttpResponse<Readable>> {
    for (let at = url, redirects = 0; ; redirects++) {
      const response = await this.stream(at, { ...request, idleMs: request.timeoutMs });
      const { location } = response.headers;
      if (!REDIRECTS.has(response.status) || location === undefined || redirects === MAX_REDIRECTS) return response;
      response.body.destroy();
      at = new URL(location, at).href;
    }
  }

  /** Closes the connections. Idle ones do not keep a process alive. */
  async close(): Promise<void> {
    for (const pool of this.#pools.values()) pool.close();
  }

  async #send<Body>(address: string, request: HttpRequest, read: ReadBody<Body>): Promise<HttpResponse<Body>> {
    const { timeoutMs, rateLimit, signals = [], pin = null } = request;
    // The constructor's error would carry the URL, which may hold a token.
    if (!URL.canParse(address)) throw new NoResponse('the address is not a URL');
    const url = new URL(address);
    const pool = this.#pools.get(pin) ?? new ConnectionPool(this.#openTransport, pin, this.#authorities);
    this.#pools.set(pin, pool);
    const queue = this.#queues.getOrCreate(url.origin.slice(0, HOSTS.maxKeyLength), () => new HostQueue());
    const notAfter = performance.now() + (rateLimit?.waitMs ?? timeoutMs);
    for (let attempt = 1, notBefore = 0; ; attempt++) {
      // A request that is repeated has waited for its turn already.
      await queue.enter({ notBefore, notAfter, signals, lane: attempt === 1 ? (rateLimit?.lane ?? null) : null });
      try {
        const leftMs = rateLimit === undefined ? Math.ceil(notAfter - performance.now()) : timeoutMs;
        const response = await withDeadline(leftMs, request, (deadline) =>
          exchangeWithAny(pool, url, request, deadline, read),
        );
        const { status, body } = response;
        const isLimited = status === 200 && Buffer.isBuffer(body) && request.isRateLimit?.(body) === true;
        const pauseMs = pauseAfter(isLimited ? 429 : status, retryAfterMs(response.headers, Date.now()), attempt);
        if (pauseMs === null) return response;
        notBefore = performance.now() + pauseMs;
        if (rateLimit !== undefined) queue.pause(pauseMs);
        if (notBefore >= notAfter || request.mayRepeat?.() === false) return response;
        if (response.body instanceof Readable) response.body.destroy();
      } finally {
        queue.leave();
      }
    }
  }
}

async function exchangeWithAny<Body>(
  pool: ConnectionPool,
  url: URL,
  request: HttpRequest,
  deadline: Deadline,
  read: ReadBody<Body>,
): Promise<HttpResponse<Body>> {
  const { failsOver = (request.body ?? null) === null } = request;
  let response = await exchange(pool, url, request, deadline, read);
  if (!failsOver) return response;
  for (let tried = 1; isOutage(response); tried++) {
    if (tried >= Math.min(deadline.addressCount ?? 1, MAX_ADDRESSES) || request.mayRepeat?.() === false) break;
    if (response.body instanceof Readable) response.body.destroy();
    response = await exchange(pool, url, request, deadline, read);
  }
  return response;
}

async function exchange<Body>(
  pool: ConnectionPool,
  url: URL,
  request: HttpRequest,
  deadline: Deadline,
  read: ReadBody<Body>,
): Promise<HttpResponse<Body>> {
  try {
    if (!/^https?:$/.test(url.protocol)) throw new TypeError('the URL must begin with http:// or https://');
    const response = await requestPooled(pool, url, request, deadline);
    return { status: response.statusCode ?? 0, headers: singleHeaders(response), body: await read(response) };
  } catch (cause) {
    throw cause instanceof BodyTooLarge ? cause : noResponse(cause, pool.hasPinnedCas);
  }
}

function singleHeaders({ headers, rawHeaders }: IncomingMessage): Record<string, string> {
  const names = Object.keys(headers);
  const hasRepeats = 2 * names.length < rawHeaders.length;
  const sent = hasRepeats ? rawHeaders.filter((_, at) => at % 2 === 0).map((name) => name.toLowerCase()) : [];
  const single: Record<string, string> = {};
  for (const name of names) if (sent.indexOf(name) === sent.lastIndexOf(name)) single[name] = String(headers[name]);
  return single;
}

/** Rejects without waiting for `work` to notice the end. */
function withDeadline<T>(
  leftMs: number,
  { timeoutMs, signals = [] }: HttpRequest,
  work: (deadline: Deadline) => Promise<T>,
): Promise<T> {
  if (signals.some(({ aborted }) => aborted)) return Promise.reject(cancelled());
  return new Promise((resolve, reject) => {
    const deadline: Deadline = { hasEnded: false };
    const cleanUp = (): void => {
      clearTimeout(timer);
      forget();
    };
    const stop = (error: NoResponse): void => {
      cleanUp();
      reject(error);
      deadline.hasEnded = true;
      deadline.onEnd?.();
    };
    let creditedMs = 0;
    const timeOut = (): void => {
      const owedMs = isLookupTimeCounted() ? 0 : Math.floor(deadline.progress?.lookupMs ?? 0) - creditedMs;
      if (owedMs > 0) {
        creditedMs += owedMs;
        timer = setTimeout(timeOut, owedMs);
        return;
      }
      deadline.hasTimedOut = true;
      stop(new TimedOut(deadline.progress?.timedOut(timeoutMs) ?? `no answer within ${timeoutMs} ms`));
    };
    let timer = setTimeout(timeOut, Math.max(1, leftMs));
    const forget = onAbort(signals, () => stop(cancelled()));
    void work(deadline).then(resolve, reject).then(cleanUp);
  });
}
