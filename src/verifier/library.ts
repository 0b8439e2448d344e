// `dstack-node/verify` in Node. Unlike a browser it can see a server's certificate, and so verify a connection.
import type { EvidenceVerdict, Expected, Input, UrlOptions } from '../attestation/index.js';
import { verifyUrlWith } from '../attestation/library/url-request.js';
import { getEvidence } from './get-evidence.js';

export * from '../attestation/index.js';
export { createVerifiedFetch, type VerifiedFetchOptions } from './verified-fetch.js';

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
  return verifyUrlWith(getEvidence, url, expect, options);
}
