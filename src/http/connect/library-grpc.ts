import type { UniversalServerResponse } from '@connectrpc/connect/protocol';
import { grpcMessage } from './error.js';

type Outcome =
  | { readonly answer: UniversalServerResponse }
  /** All headers of a response without a message. */
  | { readonly trailersOnly: Readonly<Record<string, string>> };

/**
 * Makes a gRPC response of the Connect library like one of ours. The library always sends headers before the status,
 * after which no client retries (gRFC A6), and it escapes characters that some clients do not decode.
 */
export async function asOwnGrpc(answer: UniversalServerResponse): Promise<Outcome> {
  const { body, header = [], trailer } = answer;
  if (body === undefined || trailer === undefined) return { answer };
  const messages = body[Symbol.asyncIterator]();
  const first = await messages.next();
  if (first.done !== true) return { answer: { ...answer, body: resumed(first.value, messages, trailer) } };
  escapeLess(trailer);
  return { trailersOnly: Object.fromEntries([...header, ...trailer]) };
}

/** The library fills `trailer` when the messages end. */
async function* resumed(
  first: Uint8Array,
  rest: AsyncIterator<Uint8Array>,
  trailer: Headers,
): AsyncIterable<Uint8Array> {
  try {
    yield first;
    for (let next = await rest.next(); next.done !== true; next = await rest.next()) yield next.value;
    escapeLess(trailer);
  } finally {
    await rest.return?.();
  }
}

function escapeLess(trailer: Headers): void {
  const message = trailer.get('grpc-message');
  if (message !== null) trailer.set('grpc-message', grpcMessage(decodeURIComponent(message)));
}
