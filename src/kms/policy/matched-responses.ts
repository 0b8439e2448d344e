import type { HttpClient, HttpRequest } from '../../http/client/client.ts';
import { NoResponse, TimedOut } from '../../http/client/failures.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { parseIfJson } from '../../lib/encoding/json-limits.ts';

export interface MatchedResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
  readonly json: unknown;
  /** Call this for a response that is of no use. The next request then gets a new connection, to another address if the name has one. */
  readonly avoidAddress: () => void;
}

/** `id` is the one that `request` carries. @throws as `HttpClient.request` */
export type MatchedRequest = (
  url: string,
  id: string | number,
  request: HttpRequest & { readonly maxBytes: number },
) => Promise<MatchedResponse>;

/**
 * HTTP/1.1 ties a response to its request by order alone, so a server that answers twice could decide the next request.
 * A response therefore counts only if its `member` has the request's id, or if no other request shared its connection.
 */
export function matchedResponses(http: HttpClient, member: string): MatchedRequest {
  let echoesIds = false;
  return async function send(url, id, request) {
    const [isAlone, notAfter] = [!echoesIds, performance.now() + request.timeoutMs];
    let avoidAddress = (): void => undefined;
    const onConnection = (avoid: () => void): void => {
      avoidAddress = avoid;
      request.onConnection?.(avoid);
    };
    try {
      const { status, headers, body } = await http.request(url, { failsOver: true, ...request, isAlone, onConnection });
      const text = body.toString();
      const json = parseIfJson(text);
      const echo = isJsonObject(json) ? (json[member] ?? null) : null;
      echoesIds = echo === id || echo === String(id);
      if (echoesIds || (isAlone && echo === null)) return { status, headers, text, json, avoidAddress };
      // A rate limit or an outage allows nothing, so it needs no id.
      if (status === 429 || status > 501) return { status, headers, text, json: undefined, avoidAddress };
      throw new NoResponse('the answer belongs to another request');
    } catch (error) {
      const isOutOfStep = !isAlone && error instanceof NoResponse && !(error instanceof TimedOut);
      if (!isOutOfStep || request.mayRepeat?.() === false) throw error;
      echoesIds = false;
      return send(url, id, { ...request, timeoutMs: Math.ceil(notAfter - performance.now()) });
    }
  };
}
