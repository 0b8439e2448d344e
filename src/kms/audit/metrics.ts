import { gauge, type Metric } from '../../lib/metrics/metric.ts';
import type { AuditLog } from './audit-log.ts';
import type { AuditForecast } from './growth.ts';

export function auditMetrics(audit: AuditLog, forecast: AuditForecast | null): readonly Metric[] {
  return [
    gauge('dstack_kms_audit_records', 'Records in the audit log of this KMS.', audit.count),
    gauge(
      'dstack_kms_audit_writable',
      '1 when the audit log can be written; 0 when callers are refused because it cannot.',
      audit.problem === null ? 1 : 0,
    ),
    gauge(
      'dstack_kms_audit_next_allocated',
      '1 when the next file of the audit log has its disk space; 0 when releases stop once the current one is full.',
      audit.nextProblem === null ? 1 : 0,
    ),
    gauge('dstack_kms_audit_disk_free_bytes', 'Bytes left on the disk of the audit log.', audit.freeBytes),
    gauge(
      'dstack_kms_audit_disk_left_seconds',
      'Seconds until the audit log fills its disk, at its measured growth.',
      forecast && forecast.daysLeft * 86_400,
    ),
    gauge(
      'dstack_kms_audit_disk_lacking_bytes',
      'Bytes that the disk lacks to hold the audit log for its retention.',
      forecast && Number(forecast.lackingBytes),
    ),
  ];
}
