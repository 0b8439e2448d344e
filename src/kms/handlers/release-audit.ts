import { claim } from '../../attestation/event-log/boundary.ts';
import type { Caller } from '../../http/caller/caller.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { Audit } from '../../http/audit-record.ts';
import type { KmsMetrics } from '../status/metrics.ts';
import { reasonOf } from '../../lib/log/log.ts';

/** @param releasing procedures that count as attestation requests */
export function auditAndCount(audit: Audit, releasing: ReadonlySet<string>, metrics: KmsMetrics): Audit {
  return (record, error) => {
    if (releasing.has(record.procedure))
      metrics.count(record, error === null ? null : (reasonOf(error) ?? record.code));
    audit(record, error);
  };
}

/** Application id in the caller's evidence, lower-case hex; null without evidence. */
export function appIdOf({ evidence }: Caller): string | null {
  if (evidence.status !== 'verified') return null;
  const { platform, attestation } = evidence.verified;
  // An SEV-SNP guest states it in the document bound by HOST_DATA; other platforms in the first runtime events.
  const appId =
    platform.kind === 'sev-snp' ? platform.mrConfig.appId : claim(attestation.stack.runtimeEvents, 'app-id');
  return hex(appId);
}
