import { messageChain } from '../lib/errors/base.ts';
import { type Log, reasonOf } from '../lib/log/log.ts';
import type { Audit } from './audit-record.ts';

/** Balancers, kubelets, Prometheus and replicas call these procedures every few seconds. */
export const PROBES: ReadonlySet<string> = new Set([
  'dstack.kms.v1.KMS/ExchangeEpochs',
  'plain/health',
  'plain/verifier-health',
  'plain/ready',
  'plain/metrics',
  'grpc.health.v1.Health/Check',
  'grpc.health.v1.Health/List',
  'grpc.health.v1.Health/Watch',
]);

/**
 * Writes audit records as log lines: procedure, caller, outcome and duration. Records hold no payloads, so none can
 * reach a log. Internal errors are logged here and nowhere else.
 */
export function auditTo(log: Log): Audit {
  return (record, error) => {
    if (error !== null) log.warn({ ...record, reason: reasonOf(error), error: messageChain(error) }, 'call');
    else if (PROBES.has(record.procedure)) log.debug?.(record, 'call');
    else log.info(record, 'call');
  };
}
