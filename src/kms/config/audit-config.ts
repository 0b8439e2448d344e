import { z } from 'zod';
import { camelCased, pathOrBlank } from '../../lib/config/values.js';

const MIB = 1024 * 1024;

/**
 * `core.audit`: where the KMS records what it releases, and who watches that record.
 * @param url schema for the URL of a KMS
 */
export function auditTable(url: z.ZodType<string>) {
  return z
    .strictObject({
      /** null for `audit` in the key directory; "" to keep it in the log of the process only. */
      directory: pathOrBlank.nullable().default(null),
      /** Size of each file of the log; the next one is always allocated ahead. */
      segment_mib: z.number().int().min(1).max(64).default(4),
      /** Days after which files are deleted; missing to keep them all. */
      retention_days: z.number().int().min(1).max(36_500).optional(),
      /** KMSs of the same root whose logs this one watches. */
      peers: z.array(url).max(16).nullable().default(null),
    })
    .refine((raw) => raw.retention_days === undefined || raw.directory !== '', {
      path: ['retention_days'],
      error: 'needs a directory: with directory = "" the KMS keeps no files',
    });
}

/** @param join the KMSs that are watched unless others are named */
export function auditOf(raw: z.infer<ReturnType<typeof auditTable>>, join: readonly string[]) {
  const { segment_mib: segmentMib, peers, ...settings } = raw;
  return camelCased({ ...settings, segmentBytes: segmentMib * MIB, peers: peers ?? join });
}
