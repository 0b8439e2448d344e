// `dstack-node/verify` and `@dstack/sdk/verify` in Node. Unlike a browser it can see a server's certificate, and so verify a connection.
import type { EvidenceVerdict, Expected, Input, UrlOptions } from '../attestation/index.ts';
import { urlVerifier } from '../attestation/library/url-request.ts';
import { notAttestedConnection } from '../attestation/verdict/check.ts';

export * from '../attestation/index.ts';
export { createVerifiedFetch, type VerifiedFetchOptions } from './verified-fetch.ts';

/**
 * Sends a new challenge to an application's `/attestation`, and returns only if its evidence is accepted. The server's
 * certificate is compared with the evidence, and not with any CA.
 * @param expect the owner's `expect.json`, or expected values. They must name the compose file or the OS image
 * @throws as `verifyEvidence`, and VerifyInputError UNAVAILABLE when the server gives no evidence
 */
export async function verifyUrl(
  url: string | URL,
  expect: Expected | Input,
  options: UrlOptions = {},
): Promise<EvidenceVerdict> {
  const verify = urlVerifier(url, expect, options);
  if (options.fetch !== undefined) {
    if (URL.parse(url)?.protocol === 'https:' && !isForwardedAccepted(options)) throw notAttestedConnection(HIDDEN_KEY);
    return verify(null);
  }
  // Importing node:http loads all of Node's fetch, which a program that has its evidence does not need.
  const { overOneConnection } = await import('./get-evidence.ts');
  return overOneConnection(verify);
}

const isForwardedAccepted = ({ accept }: UrlOptions): boolean => Array.isArray(accept) && accept.includes('forwarded');

const HIDDEN_KEY =
  "the option fetch hides the server's TLS key, so a proxy could pass on another machine's evidence. " +
  'To fetch only the collateral with it, give sources: publicServices(fetch) in its place';
