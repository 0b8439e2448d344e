import { isCertificateRefused, LookupFailed, NotConnected, NoTunnel } from '../../../http/client/failures.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { Recent } from '../../../lib/async/recent.ts';
import type { ChainConfig } from '../../config/chain-config.ts';
import type { HttpClient } from '../../../http/client/client.ts';
import type { Timing } from '../../../lib/async/timing.ts';
import { type MatchedRequest, matchedResponses } from '../matched-responses.ts';
import { type Access, accessTo, plainWords } from './access.ts';
import type { Allowance } from './allowance.ts';
import { LIMIT_EXCEEDED, NodeBehind, NoVote, rateLimitIn, readQuantity, saidIn } from './votes.ts';

/** A block comes with the hashes of all its transactions. */
const MAX_RESPONSE_BYTES = 4 * 1024 * 1024;
/** Milliseconds after which the chain id and the file of a key are read again. */
const RECHECK_MS = 60_000;
const HEADERS = { 'content-type': 'application/json', 'user-agent': 'dstack-kms' };
/** Milliseconds before each repetition of a request that reached a node without the block. */
const BEHIND_MS = [25, 50, 100, 200, 250, 250, 250, 250, 250, 250];
/** How often a search of events is repeated after an error that may as well mean that it is too wide. */
const SEARCH_REPEATS = 3;
const STATUSES: Readonly<Record<number, string>> = {
  401: 'the provider does not accept the key',
  402: "the provider's plan is used up or unpaid",
  403: 'the provider refuses the key or this address',
  429: 'the provider limits the request rate',
};

/** Since the start: requests sent, queries without a vote, and votes against the quorum. */
export type Counts = Record<'requests' | 'failures' | 'dissents', number>;

/** What all readers of one endpoint share. */
export interface Line {
  /** Its own, so that no connection or TLS session passes from one endpoint's CAs to another's. */
  readonly http: HttpClient;
  readonly counts: Counts;
  /** Why its certificate was refused, until it responds again. */
  certificateRefusal: string | null;
}

export interface EndpointOptions {
  readonly line: Line;
  readonly timing: Timing;
  readonly environment: NodeJS.ProcessEnv;
  /** Missing for no limit. */
  readonly allowance: Allowance | undefined;
  /** Milliseconds for which a rate limit is waited out; by default within the timeout. */
  readonly waitMs: number | undefined;
  /** Ends those waits. */
  readonly closed: AbortSignal;
}

/** One JSON-RPC provider. Requests are not batched, since providers limit or refuse batches. */
export class Endpoint {
  /** The only part of the URL that may be shown. */
  readonly origin: string;
  readonly counts: Counts;
  readonly #config: ChainConfig;
  readonly #options: EndpointOptions;
  readonly #request: MatchedRequest;
  readonly #access: Recent<Access>;
  readonly #chainId: Recent<number>;

  constructor(url: string, config: ChainConfig, options: EndpointOptions) {
    this.origin = new URL(url).origin;
    this.counts = options.line.counts;
    this.#config = config;
    this.#options = options;
    this.#request = matchedResponses(options.line.http, 'id');
    const recent = { maxAgeMs: RECHECK_MS, now: () => options.timing.now() };
    this.#access = new Recent(() => accessTo(url, config.providerKeys.get(url), options.environment), recent);
    this.#chainId = new Recent(() => this.#send('eth_chainId', []).then(readQuantity), recent);
  }

  /**
   * Behind one URL are several nodes, and some may lack the newest block. Asking again weakens nothing, since the
   * request names its block.
   * @param isAwaited false once the other endpoints have decided
   * @throws NoVote, with the origin in its message
   */
  async ask<T>(
    method: string,
    params: readonly unknown[],
    read: (response: unknown) => T,
    isAwaited: () => boolean = () => true,
  ): Promise<T> {
    const { timing } = this.#options;
    const started = timing.now();
    for (let attempt = 0; ; attempt++) {
      try {
        const found = await this.#chainId.get();
        if (found !== this.#config.chainId)
          throw new NoVote(`serves chain ${found}, but chain_id is ${this.#config.chainId}`);
        return read(await this.#send(method, params));
      } catch (error) {
        const pause = error instanceof NodeBehind && isAwaited() ? (BEHIND_MS[attempt] ?? Infinity) : Infinity;
        // The rest of the timeout is for a new block, in case this one was replaced.
        if (timing.now() + pause - started > this.#config.timeoutMs * 0.4) throw await this.#noVote(error as Error);
        await timing.sleep(pause);
      }
    }
  }

  async #noVote(failure: Error): Promise<NoVote> {
    this.counts.failures++;
    const { message, cause } = failure;
    const said = failure instanceof NoVote ? failure.said : '';
    const words =
      said === ''
        ? ''
        : await this.#access.get().then(
            (access) => plainWords(said, access),
            () => '',
          );
    const detail = networkCause(cause) ?? words;
    const text = `${this.origin}: ${message}${detail === '' ? '' : ` (${detail})`}`;
    if (isCertificateRefused(failure)) this.#options.line.certificateRefusal = text;
    return new NoVote(text);
  }

  async #send(method: string, params: readonly unknown[]): Promise<unknown> {
    const { waitMs, line, closed } = this.#options;
    const { url, headers } = await this.#access.get();
    if (!this.#spend(true)) throw new NoVote('not asked: it has had all its requests for public calls');
    const { requests: id } = this.counts;
    let doubts = 0;
    const isRateLimit = (body: Buffer): boolean => {
      const code = rateLimitIn(body);
      return code === LIMIT_EXCEEDED && method === 'eth_getLogs' ? doubts++ < SEARCH_REPEATS : code !== null;
    };
    const { status, json, avoidAddress } = await this.#request(url, id, {
      body: JSON.stringify({ jsonrpc: '2.0', id, method, params }),
      headers: { ...HEADERS, ...headers },
      timeoutMs: this.#config.timeoutMs,
      maxBytes: MAX_RESPONSE_BYTES,
      isRateLimit,
      mayRepeat: () => this.#spend(false),
      ...(waitMs === undefined ? {} : { rateLimit: { waitMs }, signals: [closed] }),
    });
    line.certificateRefusal = null;
    if (status !== 200 || json === undefined) avoidAddress();
    if (status !== 200)
      throw new NoVote(`HTTP status ${status}${status in STATUSES ? `: ${STATUSES[status]}` : ''}`, saidIn(json));
    if (json === undefined) throw new NoVote('the answer is not JSON');
    return json;
  }

  #spend(mayOverdraw: boolean): boolean {
    if (this.#options.allowance?.take(mayOverdraw) === false) return false;
    this.counts.requests++;
    return true;
  }
}

/** The texts of other errors could quote the URL, which may hold an API key. */
function networkCause(cause: unknown): string | null {
  if (cause instanceof NoTunnel) return messageChain(cause);
  if (cause instanceof NotConnected || cause instanceof LookupFailed) return cause.message;
  return cause instanceof Error && 'code' in cause ? String(cause.code) : null;
}
