import type { PlainRoute } from './plain-route.ts';

/** Something that counts, in the Prometheus text format 0.0.4. */
export interface MetricsText {
  text(): string | Promise<string>;
}

/** `GET /metrics` (notes/kms.md section 19). */
export function metricsUrl(metrics: MetricsText): PlainRoute {
  return {
    procedure: 'plain/metrics',
    verb: 'GET',
    path: '/metrics',
    handle: async () => ({ status: 200, contentType: 'text/plain; charset=utf-8', body: await metrics.text() }),
  };
}
