import type { Expected, Input, UrlOptions } from '../verdict/options.ts';
import type { EvidenceVerdict } from '../verdict/verdict.ts';
import { urlVerifier } from './url-request.ts';

/**
 * Sends a new challenge to an application's `/attestation`, and returns only if its evidence is accepted. This is the
 * function for browsers, which do not show the server's certificate.
 * @param expect the owner's `expect.json`, or expected values. They must name the compose file or the OS image
 * @throws as `verifyEvidence`, and VerifyInputError UNAVAILABLE when the server gives no evidence
 */
export async function verifyUrl(
  url: string | URL,
  expect: Expected | Input,
  options: UrlOptions = {},
): Promise<EvidenceVerdict> {
  return urlVerifier(url, expect, options)(null);
}
