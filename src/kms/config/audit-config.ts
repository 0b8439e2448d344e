import { z } from 'zod';
import { camelCased, pathValue } from '../../lib/config/values.ts';

const MIB = 1024 * 1024;

/**
 * `core.audit`: where the KMS records what it releases, and who watches that record.
 * @param url schema for the URL of a KMS
 */
export function auditTable(url: z.ZodType<string>) {
  return z
    .strictObject({
      /**
       * The folder of the [audit log](docs/guides/audit-log.md).
       * @default `audit` in `keyring_dir`, else in `cert_dir`
       */
      directory: pathValue.nullable().default(null),
      /** Keep the records only in the log of the process. A key can then leave before its record is on any disk. */
      insecure_no_disk: z.boolean().default(false),
      /** The size of each file in MiB, 1 to 64. The next file is always allocated ahead. */
      segment_mib: z.number().int().min(1).max(64).default(4),
      /** [Delete files](docs/guides/audit-log.md#retention) older than this, 1 to 36,500. */
      retention_days: z.number().int().min(1).max(36_500).optional(),
      /**
       * URLs of the replicas whose logs this KMS watches, and with which it [compares
       * itself](docs/guides/operations.md#replicas-that-differ).
       * @default `core.join`
       */
      peers: z.array(url).max(16).nullable().default(null),
    })
    .refine((raw) => raw.retention_days === undefined || !raw.insecure_no_disk, {
      path: ['retention_days'],
      error: 'needs a directory: with insecure_no_disk the KMS keeps no files',
    })
    .refine((raw) => raw.directory === null || !raw.insecure_no_disk, {
      path: ['insecure_no_disk'],
      error: 'contradicts core.audit.directory; keep one',
    });
}

/** @param join the KMSs that are watched unless others are named */
export function auditOf(raw: z.infer<ReturnType<typeof auditTable>>, join: readonly string[]) {
  const { segment_mib: segmentMib, peers, ...settings } = raw;
  return camelCased({ ...settings, segmentBytes: segmentMib * MIB, peers: peers ?? join });
}
