import { Readable } from 'node:stream';
import type { Fetch } from '../attestation/public-services.ts';
import type { HttpClient } from '../http/client/client.ts';

/** An upper bound only: the caller's signal has the deadline. */
const HEADERS_MS = 60_000;

/** The client as the `fetch` of `publicServices`, which bounds bodies and retries by itself, also in browsers. */
export function asFetch(http: HttpClient): Fetch {
  return async (url, { signal, headers, body }) => {
    const response = await http.stream(url, {
      headers,
      body,
      timeoutMs: HEADERS_MS,
      signals: [signal],
      mayRepeat: () => false,
    });
    return {
      status: response.status,
      headers: Object.entries(response.headers),
      body: Readable.toWeb(response.body) as ReadableStream<Uint8Array>,
    };
  };
}
