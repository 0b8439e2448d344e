import type { CertificateSourceKind } from '../../attestation/certificate-fetcher.ts';
import { addressOf } from '../../http/client/failures.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { unlessRefused } from '../../lib/errors/verification-error.ts';
import { parseCrl } from '../../lib/x509/crl.ts';
import type { Ending, EndingKind } from '../../lib/x509/ending.ts';
import type { StoredResponse } from './certificate-store.ts';
import { certificateIn } from './certificate-validity.ts';

const KINDS: Readonly<Record<CertificateSourceKind, EndingKind>> = {
  certificate: 'google-ca',
  crl: 'google-list',
  'amd-chain': 'amd-certificate',
  'amd-vcek': 'amd-certificate',
  'amd-crl': 'amd-list',
};
/** Intel's documents. */
const INTEL_SECONDS = 30 * 86_400;

export interface PublishedEnding extends Ending {
  readonly end: number;
  /** Equal for copies and editions of one list. */
  readonly series: string;
}

/** null for what cannot be read, and for a root, whose dates no verification looks at. */
export const publishedEnding = perObject(({ url, kind, body }: StoredResponse): { ending: PublishedEnding | null } => ({
  ending: unlessRefused(() => {
    const common = { kind: KINDS[kind], of: '', detail: URL.canParse(url) ? addressOf(url) : '' };
    if (kind === 'crl' || kind === 'amd-crl') {
      const { issuerRaw, thisUpdate, nextUpdate } = parseCrl(body);
      const series = kind === 'crl' ? hex(issuerRaw) : url;
      return { ...common, series, end: nextUpdate - 1, lifetime: nextUpdate - thisUpdate };
    }
    const { issuerRaw, subjectRaw, notBefore, notAfter } = certificateIn(body, kind);
    if (equalBytes(issuerRaw, subjectRaw)) return null;
    return { ...common, series: url, end: notAfter, lifetime: notAfter - notBefore };
  }),
}));

export const endingsIn = (responses: readonly StoredResponse[]): readonly PublishedEnding[] =>
  responses.flatMap((response) => publishedEnding(response).ending ?? []);

/**
 * For what a cache has. Anybody can have a copy of a genuine list fetched and then let it end, so the newest of an
 * issuer counts.
 */
export function latestOfEach(endings: readonly PublishedEnding[]): readonly Ending[] {
  return [...new Map(endings.toSorted((a, b) => a.end - b.end).map((one) => [one.series, one])).values()];
}

/** @param end that of the first part of a set to end */
export function intelEnding(end: number, maxAgeSeconds: number | null): Ending {
  return { kind: 'intel-collateral', of: '', end, lifetime: Math.min(INTEL_SECONDS, maxAgeSeconds ?? Infinity) };
}
