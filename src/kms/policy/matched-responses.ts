import type { Socket } from 'node:net';
import type { HttpClient, HttpRequest } from '../../http/client/client.js';
import { NoResponse, TimedOut } from '../../http/client/failures.js';
import { avoidAddressOf } from '../../http/client/open-connection.js';
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { parseIfJson } from '../../lib/encoding/json-limits.js';

export interface MatchedResponse {
  readonly status: number;
  readonly text: string;
  readonly json: unknown;
  /** Call this for a response that is of no use. The next connection then tries the name's other addresses first. */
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
    let socket: Socket | null = null;
    const onSocket = (used: Socket): void => void (socket = used);
    const avoidAddress = (): void => void (socket && avoidAddressOf(socket));
    try {
      const { status, body } = await http.request(url, { ...request, isAlone, onSocket });
      const text = body.toString();
      const json = parseIfJson(text);
      const echo = isJsonObject(json) ? (json[member] ?? null) : null;
      echoesIds = echo === id || echo === String(id);
      if (echoesIds || (isAlone && echo === null)) return { status, text, json, avoidAddress };
      // A rate limit or an outage allows nothing, and a repetition would add to the load.
      if (status === 429 || status > 501) return { status, text, json: undefined, avoidAddress };
      throw new NoResponse('the answer belongs to another request');
    } catch (error) {
      const isOutOfStep = !isAlone && error instanceof NoResponse && !(error instanceof TimedOut);
      if (!isOutOfStep || request.mayRepeat?.() === false) throw error;
      echoesIds = false;
      return send(url, id, { ...request, timeoutMs: Math.ceil(notAfter - performance.now()) });
    }
  };
}
