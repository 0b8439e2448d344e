import { messageChain } from '../../../lib/errors/base.ts';
import type { Log } from '../../../lib/log/log.ts';
import type { Metric } from '../../../lib/metrics/metric.ts';
import type { ChainPolicy } from './chain-policy.ts';

const COUNTERS = [
  ['requests', 'dstack_kms_chain_requests_total', 'JSON-RPC requests sent.'],
  ['failures', 'dstack_kms_chain_failures_total', 'Questions on which an endpoint had no vote.'],
  ['dissents', 'dstack_kms_chain_dissents_total', 'Votes that differed from the quorum.'],
] as const;

/** Logs what is wrong with endpoints or contract. The KMS starts all the same, since a deployment may yet be confirmed. */
export async function logReview(policy: ChainPolicy, log: Log): Promise<void> {
  try {
    const { summary, warnings } = await policy.review();
    log.info({}, summary);
    for (const warning of warnings) log.warn({}, warning);
  } catch (error) {
    log.error({}, `core.auth_api.chain: ${messageChain(error)}`);
  }
}

export function chainMetrics(policy: ChainPolicy): readonly Metric[] {
  return COUNTERS.map(([key, name, help]) => ({
    name,
    help,
    type: 'counter',
    samples: policy.endpoints().map(({ origin, counts }) => ({ labels: { endpoint: origin }, value: counts[key] })),
  }));
}
