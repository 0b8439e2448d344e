import { Recent } from '../../../cache/recent.js';
import type { ChainConfig } from '../../../config/chain-config.js';
import { parseBoundedJson } from '../../../encoding/json-limits.js';
import type { HttpClient } from '../../http/client.js';
import { webhookAddress, type WebhookAddress } from '../webhook-address.js';
import { NoVote, readQuantity } from './votes.js';

/** A block comes with the hashes of all its transactions. */
const MAX_ANSWER_BYTES = 4 * 1024 * 1024;
const CHAIN_ID_MS = 60_000;
const HEADERS = { 'content-type': 'application/json', 'user-agent': 'dstack-kms' };

/** One JSON-RPC provider. Requests are not batched, since providers limit or refuse batches. */
export class Endpoint {
  /** The only part of the URL that may be shown. */
  readonly origin: string;
  /** Since the start: requests sent, questions without a vote, and votes against the quorum. */
  readonly counts = { requests: 0, failures: 0, dissents: 0 };
  readonly #address: WebhookAddress;
  readonly #http: HttpClient;
  readonly #config: ChainConfig;
  readonly #chainId: Recent<number>;

  constructor(url: string, config: ChainConfig, http: HttpClient, now: () => number) {
    this.origin = new URL(url).origin;
    this.#address = webhookAddress(url);
    this.#http = http;
    this.#config = config;
    this.#chainId = new Recent(() => this.#send('eth_chainId', []).then(readQuantity), { maxAgeMs: CHAIN_ID_MS, now });
  }

  /** @throws NoVote, with the origin in its message */
  async ask<T>(method: string, params: readonly unknown[], read: (response: unknown) => T): Promise<T> {
    try {
      const found = await this.#chainId.get();
      if (found !== this.#config.chainId)
        throw new NoVote(`serves chain ${found}, but chain_id is ${this.#config.chainId}`);
      return read(await this.#send(method, params));
    } catch (error) {
      this.counts.failures++;
      const { message, cause } = error as Error;
      const code = cause instanceof Error && 'code' in cause ? ` (${String(cause.code)})` : '';
      throw new NoVote(`${this.origin}: ${message}${code}`);
    }
  }

  async #send(method: string, params: readonly unknown[]): Promise<unknown> {
    const { status, body } = await this.#http.request(this.#address.url(''), {
      body: JSON.stringify({ jsonrpc: '2.0', id: ++this.counts.requests, method, params }),
      headers: { ...HEADERS, ...this.#address.headers },
      timeoutMs: this.#config.timeoutMs,
      maxBytes: MAX_ANSWER_BYTES,
    });
    if (status !== 200) throw new NoVote(`HTTP status ${status}`);
    try {
      return parseBoundedJson(body.toString());
    } catch {
      throw new NoVote('the answer is not JSON');
    }
  }
}
