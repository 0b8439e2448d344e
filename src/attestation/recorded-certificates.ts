import { CollateralError } from '../lib/errors/collateral-error.ts';
import { type CertificateFetcher, isOfKeyService, MAX_PUBLISHED_BYTES } from './certificate-fetcher.ts';
import { parseRecording, targetOf } from './recording.ts';

/**
 * Certificates and revocation lists from recorded HTTP answers. Those named in certificates are found by their exact
 * URL, those of AMD's service by path and query, on any host. No host is contacted, so every URL is allowed.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID when the text is no recording
 */
export function recordedCertificates(text: string): CertificateFetcher {
  const recorded = parseRecording(text);
  return {
    allows: () => true,
    async fetch(url, kind) {
      const target = isOfKeyService(kind) ? targetOf(url) : null;
      const found = recorded.find((one) => (target === null ? one.url === url : one.target === target));
      if (found === undefined) throw new CollateralError('COLLATERAL_UNAVAILABLE', `no recorded answer for ${url}`);
      if (found.status !== 200)
        throw new CollateralError(
          'COLLATERAL_UNAVAILABLE',
          `the recorded answer for ${url} has status ${found.status}`,
        );
      if (found.body.length > MAX_PUBLISHED_BYTES[kind])
        throw new CollateralError(
          'COLLATERAL_ANSWER_INVALID',
          `the recorded answer for ${url} is larger than ${MAX_PUBLISHED_BYTES[kind]} bytes`,
        );
      return found.body;
    },
  };
}
