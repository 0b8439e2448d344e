import type { Socket } from 'node:net';
import { ANSWER_MS, type Get } from '../attestation/verdict/judge-url.ts';
import { KeptConnection } from '../http/client/kept-connection.ts';
import { connectUnverified } from '../http/client/unpooled.ts';
import { messageChain } from '../lib/errors/base.ts';
import { VerifyInputError } from '../lib/errors/verify-input-error.ts';

/**
 * The library's requests for evidence, which also show the server's certificate. They share a connection while the
 * server keeps it open, because behind a balancer another one might reach another instance.
 * @param first a connection to begin with, in place of a new one
 * @returns throws VerifyInputError UNAVAILABLE
 */
export function evidenceOver(kept: KeptConnection, first?: Socket): Get {
  const unused = [first];
  return (url, maxBytes) => {
    const signal = AbortSignal.timeout(ANSWER_MS);
    const connect = async (): Promise<Socket> => unused.pop() ?? connectUnverified(url, signal);
    return kept.request(url, { body: null, headers: {}, maxBytes, signal }, connect).catch(noAnswerFrom(url));
  };
}

export function overOneConnection<T>(use: (get: Get) => Promise<T>): Promise<T> {
  const kept = new KeptConnection();
  return use(evidenceOver(kept)).finally(() => kept.close());
}

/** @throws VerifyInputError UNAVAILABLE */
export function connectTo(site: URL): Promise<Socket> {
  return connectUnverified(site, AbortSignal.timeout(ANSWER_MS)).catch(noAnswerFrom(site));
}

function noAnswerFrom({ origin }: URL): (cause: unknown) => never {
  return (cause) => {
    throw new VerifyInputError('UNAVAILABLE', `${origin} gives no answer: ${messageChain(cause)}`, { cause });
  };
}
