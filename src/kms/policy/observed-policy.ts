import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { type AppAuthorizer, forwardingTo } from '../authorization/app-authorizer.ts';
import { Trace, withTrace } from '../../lib/log/trace.ts';
import { DurationHistogram } from '../../lib/metrics/duration-histogram.ts';
import type { Metric } from '../../lib/metrics/metric.ts';

interface Policy {
  readonly authorizer: AppAuthorizer;
  metrics(): readonly Metric[];
}

/** The same policy, with a duration and a span for each decision. */
export function observedPolicy<P extends Policy>(policy: P): P {
  const durations = new DurationHistogram(
    'dstack_kms_policy_duration_seconds',
    'Time that the release policy takes for a decision.',
    'outcome',
  );
  async function observe<T>(name: string, decide: () => Promise<T>): Promise<T> {
    const startedAt = performance.now();
    const trace = Trace.current?.child(name) ?? null;
    let outcome = 'allowed';
    try {
      return await withTrace(trace, decide);
    } catch (error) {
      const isUnlisted = error instanceof PolicyError && error.code === 'NOT_REGISTERED';
      outcome = isUnlisted || error instanceof AppraisalError ? 'denied' : 'failed';
      throw error;
    } finally {
      durations.add(outcome, performance.now() - startedAt);
      trace?.end(outcome === 'allowed' ? null : outcome);
    }
  }
  const authorizer: AppAuthorizer = {
    ...forwardingTo(policy.authorizer),
    authorizeApp: (...request) => observe('policy authorizeApp', () => policy.authorizer.authorizeApp(...request)),
    authorizeKms: (...request) => observe('policy authorizeKms', () => policy.authorizer.authorizeKms(...request)),
  };
  return { ...policy, authorizer, metrics: () => [...policy.metrics(), durations] };
}
