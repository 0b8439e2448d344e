// Turns a response of node:https into one of fetch.
import type { IncomingMessage } from 'node:http';
import type { Readable } from 'node:stream';
import { decoded } from './content-encoding.ts';

/** So much is read before anybody asks, so that a short body that nobody reads does not hold its connection. */
const READ_AHEAD_BYTES = 65_536;
const WITHOUT_BODY = new Set([204, 205, 304]);

interface Asked {
  readonly url: URL;
  readonly method: string;
  readonly redirected: boolean;
  readonly signal: AbortSignal;
}

/** @throws for a status or a header that a `Response` cannot have */
export function responseOf(incoming: IncomingMessage, { url, method, redirected, signal }: Asked): Response {
  const { statusCode: status = 0, statusMessage: statusText = '', rawHeaders } = incoming;
  try {
    signal.throwIfAborted();
    const headers = new Headers();
    for (let index = 0; index < rawHeaders.length; index += 2)
      headers.append(rawHeaders[index] ?? '', rawHeaders[index + 1] ?? '');
    const hasBody = method !== 'HEAD' && !WITHOUT_BODY.has(status);
    if (!hasBody) incoming.resume();
    const body = hasBody ? webStream(decoded(incoming), signal) : null;
    return located(new Response(body, { status, statusText, headers }), url.href.replace(/#.*/, ''), redirected);
  } catch (error) {
    incoming.destroy();
    throw error;
  }
}

function webStream(body: Readable, signal: AbortSignal): ReadableStream<Uint8Array> {
  const chunks: AsyncIterator<Uint8Array> = body[Symbol.asyncIterator]();
  return new ReadableStream(
    {
      type: 'bytes',
      start: (controller) => signal.addEventListener('abort', () => controller.error(signal.reason)),
      async pull(controller) {
        const next = await chunks.next().catch((cause: unknown) => {
          throw new TypeError('terminated', { cause });
        });
        // The stream takes the memory of a chunk away, which a Buffer shares with others.
        if (!next.done) return controller.enqueue(new Uint8Array(next.value));
        controller.close();
        controller.byobRequest?.respond(0);
      },
      cancel: () => void body.destroy(),
    },
    { highWaterMark: READ_AHEAD_BYTES },
  );
}

/** The constructor of `Response` takes neither value. */
function located(response: Response, url: string, redirected: boolean): Response {
  const clone = response.clone.bind(response);
  return Object.defineProperties(response, {
    url: { value: url },
    redirected: { value: redirected },
    clone: { value: () => located(clone(), url, redirected) },
  });
}
