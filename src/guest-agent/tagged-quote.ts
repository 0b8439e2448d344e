import type { EvidenceOptions, EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { rawReportData, REPORT_DATA_TAG, taggedReportData } from '../lib/crypto/report-data.ts';
import { isReportDataHash } from '../lib/crypto/report-data-hash.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import { hasTdx, type Quoter } from './quote.ts';
import { MAX_CHALLENGE_BYTES, SITE_STATEMENT_BYTES } from './statement.ts';
import { unsupportedPlatform } from './unsupported-platform.ts';

/** Content and hashing for a Tappd quote (notes/guest-agent.md section 7). */
export interface TaggedQuoteRequest {
  readonly content: Uint8Array;
  /** "" for sha512; `raw` for no hashing, which takes exactly 64 bytes of content. */
  readonly hashAlgorithm: string;
  /** "" for `app-data`; ignored for `raw`. */
  readonly prefix: string;
}

export interface TaggedQuoteAnswer {
  readonly quote: Uint8Array;
  readonly eventLog: string;
  /** The algorithm actually used. */
  readonly hashAlgorithm: string;
  readonly prefix: string;
}

export interface TaggedQuoter {
  /**
   * @throws ServiceError INVALID_ARGUMENT for an unknown hash, raw content of another length, the tag of challenges, or
   *   the bytes of a site's statement; UNSUPPORTED_PLATFORM without TDX, since the answer has no room for other
   *   evidence
   */
  quote(request: TaggedQuoteRequest, options?: EvidenceOptions): Promise<TaggedQuoteAnswer>;
}

export function createTaggedQuoter(quoter: Quoter, evidence: Pick<EvidenceSource, 'variant'>): TaggedQuoter {
  return {
    async quote(request, options) {
      if (!hasTdx(evidence)) throw unsupportedPlatform(evidence.variant, 'A TDX quote', 'Attest on dstack.sock');
      const hashAlgorithm = request.hashAlgorithm || 'sha512';
      const isRaw = hashAlgorithm === 'raw';
      if (!isRaw && !isReportDataHash(hashAlgorithm)) throw invalidArgument('invalid hash algorithm');
      const prefix = isRaw ? '' : request.prefix || REPORT_DATA_TAG.appData;
      const { content } = request;
      const reportData = isRaw ? rawReportData(content) : taggedReportData(prefix, content, hashAlgorithm);
      if (hashAlgorithm === 'sha512' && couldBeChallenge(prefix, content))
        throw invalidArgument(`the prefix ${REPORT_DATA_TAG.challenge} is for what strangers choose: use another one`);
      if (hashAlgorithm === 'sha512' && bytesAfter(REPORT_DATA_TAG.site, prefix, content) === SITE_STATEMENT_BYTES)
        throw invalidArgument(`the prefix ${REPORT_DATA_TAG.site} is for the TLS keys of a site: use another one`);
      const { quote, eventLog } = await quoter.getQuote(reportData, options);
      return { quote, eventLog, hashAlgorithm, prefix };
    },
  };
}

/** True if some challenge hashes the same bytes. */
function couldBeChallenge(prefix: string, content: Uint8Array): boolean {
  return (bytesAfter(REPORT_DATA_TAG.challenge, prefix, content) ?? Infinity) <= MAX_CHALLENGE_BYTES;
}

/** How many of the hashed bytes follow `tag` and a colon; null if they begin otherwise. A prefix may contain colons. */
function bytesAfter(tag: string, prefix: string, content: Uint8Array): number | null {
  return `${prefix}:`.startsWith(`${tag}:`) ? Buffer.byteLength(prefix) - tag.length + content.length : null;
}
