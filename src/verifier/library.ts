// `dstack-node/verify` in Node. Only `verifyUrl` differs from browsers: here it can see the server's certificate.
import type { EvidenceVerdict, Expected, Input, UrlOptions } from '../attestation/index.js';
import { verifyUrlWith } from '../attestation/library/url-request.js';
import { ANSWER_MS, type UrlResponse } from '../attestation/verdict/judge-url.js';
import { messageChain } from '../lib/errors/base.js';
import { VerifyInputError } from '../lib/errors/verify-input-error.js';

export * from '../attestation/index.js';

/**
 * Sends a new challenge to an application's `/attestation`, and returns only if its evidence is accepted. The server's
 * certificate is compared with the evidence, and not with any CA.
 * @param expect the owner's `expect.json`, or expected values. They must name the compose file or the OS image
 * @throws as `verifyEvidence`, and VerifyInputError UNAVAILABLE when the server gives no evidence
 */
export function verifyUrl(
  url: string | URL,
  expect: Expected | Input,
  options: UrlOptions = {},
): Promise<EvidenceVerdict> {
  return verifyUrlWith(get, url, expect, options);
}

async function get(url: URL, maxBytes: number): Promise<UrlResponse> {
  const { requestUnverified } = await import('../http/client/unpooled.js');
  const request = { body: null, headers: {}, maxBytes, signal: AbortSignal.timeout(ANSWER_MS) };
  return requestUnverified(url, request).catch((cause: unknown) => {
    throw new VerifyInputError('UNAVAILABLE', `${url.origin} gives no answer: ${messageChain(cause)}`, { cause });
  });
}
