import { Agent, request } from 'node:https';
import type { Pair } from './fleet.ts';

export interface ReplicaClientOptions {
  /** KMSs with the same keys, in the order in which they are asked. */
  readonly urls: readonly string[];
  readonly pair: Pair;
  /** PEM. */
  readonly ca: string;
  /** Gives the client an address of its own, as machines have. */
  readonly number: number;
}

/** How a call ended. */
export interface Called {
  /** Of the application, hex; null when no KMS gave it. */
  readonly key: string | null;
  /** Reasons of the KMSs that did not, in the order in which they were asked. */
  readonly failures: readonly string[];
  readonly ms: number;
}

const TIMEOUT_MS = 20_000;
const BODY = '{"api_version":1,"vm_config":""}';

/** An attested machine. It asks the next KMS when one gives no key, each once. */
export class ReplicaClient {
  readonly #urls: readonly string[];
  readonly #agent: Agent;

  constructor({ urls, pair, ca, number }: ReplicaClientOptions) {
    this.#urls = urls;
    const localAddress = `127.1.${number >> 8}.${number & 255}`;
    this.#agent = new Agent({ ...pair, ca, localAddress, family: 4, keepAlive: true, maxCachedSessions: 0 });
  }

  async getAppKey(): Promise<Called> {
    const from = performance.now();
    const failures: string[] = [];
    for (const url of this.#urls) {
      try {
        return { key: await this.#ask(url), failures, ms: performance.now() - from };
      } catch (error) {
        failures.push(error instanceof Error ? error.message : String(error));
      }
    }
    return { key: null, failures, ms: performance.now() - from };
  }

  close(): void {
    this.#agent.destroy();
  }

  #ask(url: string): Promise<string> {
    return new Promise((resolve, reject) => {
      const headers = { 'content-type': 'application/json', 'content-length': BODY.length };
      const options = { method: 'POST', agent: this.#agent, headers, signal: AbortSignal.timeout(TIMEOUT_MS) };
      const sent = request(`${url}/prpc/GetAppKey?json`, options, (response) => {
        let text = '';
        response.setEncoding('utf8').on('data', (chunk: string) => (text += chunk));
        response.on('error', reject);
        response.on('end', () => {
          const key = response.statusCode === 200 ? (JSON.parse(text) as Record<string, unknown>)['k256_key'] : null;
          if (typeof key === 'string') resolve(key);
          else reject(new Error(text));
        });
      });
      sent.on('error', reject);
      sent.end(BODY);
    });
  }
}
