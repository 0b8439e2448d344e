import type { Socket } from 'node:net';
import { ANSWER_MS, type UrlResponse } from '../attestation/verdict/judge-url.js';
import { messageChain } from '../lib/errors/base.js';
import { VerifyInputError } from '../lib/errors/verify-input-error.js';

/**
 * The library's request for evidence, which also shows the server's certificate.
 * @param socket a connection to use and close, in place of a new one
 * @throws VerifyInputError UNAVAILABLE
 */
export async function getEvidence(url: URL, maxBytes: number, socket?: Socket): Promise<UrlResponse> {
  const { lastRequestOver, requestUnverified } = await import('../http/client/unpooled.js');
  const request = { body: null, headers: {}, maxBytes, signal: AbortSignal.timeout(ANSWER_MS) };
  const response = socket === undefined ? requestUnverified(url, request) : lastRequestOver(socket, url, request);
  return response.catch(noAnswerFrom(url));
}

export function noAnswerFrom({ origin }: URL): (cause: unknown) => never {
  return (cause) => {
    throw new VerifyInputError('UNAVAILABLE', `${origin} gives no answer: ${messageChain(cause)}`, { cause });
  };
}
