import { CERTIFICATE_SOURCE_KINDS, type CertificateSourceKind } from '../../attestation/certificate-fetcher.ts';
import type { CollateralCode } from '../../lib/errors/collateral-error.ts';
import { Counter } from '../../lib/metrics/counter.ts';
import type { Metric } from '../../lib/metrics/metric.ts';

type OfKind = { readonly kind: CertificateSourceKind };

const KINDS: readonly OfKind[] = CERTIFICATE_SOURCE_KINDS.map((kind) => ({ kind }));

/**
 * Metrics of certificate and revocation list lookups. Labelled by kind and code only: URLs come from the certificates
 * that clients send, so a client could create any number of time series.
 */
export class CertificateMetrics {
  readonly fetches = new Counter<OfKind>(
    'dstack_published_fetches_total',
    'Times a host was asked for a certificate or revocation list.',
    KINDS,
  );
  readonly failures = new Counter<OfKind & { readonly code: CollateralCode }>(
    'dstack_published_fetch_failures_total',
    'Times it did not deliver, or nothing that leads to a trust anchor.',
    [],
  );
  readonly cached = new Counter<OfKind>('dstack_published_cached_total', 'Times nobody had to be asked.', KINDS);
  readonly stale = new Counter<OfKind>(
    'dstack_published_stale_total',
    'Times an earlier answer that is still valid was used because the host did not deliver.',
    KINDS,
  );
  readonly refused = new Counter(
    'dstack_published_refused_total',
    'URLs in certificates whose host is not configured.',
  );

  metrics(): readonly Metric[] {
    return [this.fetches, this.failures, this.cached, this.stale, this.refused];
  }
}
