import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { jsonResponse } from '../../http/rest/json-response.ts';
import type { CheckResult, ReadinessReport } from '../health/readiness.ts';

/**
 * `GET /ready`: whether load balancers should send callers here, 200 or 503, and what is not well (notes/kms.md section
 * 19). For anybody, so without details.
 */
export function readyUrl(report: () => Promise<ReadinessReport>): PlainRoute {
  return {
    procedure: 'plain/ready',
    verb: 'GET',
    path: '/ready',
    async handle() {
      const told = publicReport(await report());
      return { ...jsonResponse({ ...told }), status: told.ready ? 200 : 503 };
    },
  };
}

interface PublicReport {
  readonly ready: boolean;
  readonly checks: readonly Partial<Omit<CheckResult, 'detail'>>[];
}

export function publicReport({ ready, checks }: ReadinessReport): PublicReport {
  return {
    ready,
    checks: checks.map(({ name, status, reason }) => (reason === '' ? { name, status } : { name, status, reason })),
  };
}
