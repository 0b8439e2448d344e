import { z } from 'zod';
import { pathOrBlank } from '../../lib/config/values.js';

/** Where the KMS records what it releases, and who watches that record. */
export interface AuditConfig {
  /** null for `audit` in the key directory; "" to keep it in the log of the process only. */
  readonly directory: string | null;
  /** Size of each file of the log; the next one is always allocated ahead. */
  readonly segmentBytes: number;
  /** Days after which files are deleted; missing to keep them all. */
  readonly retentionDays?: number | undefined;
  /** KMSs of the same root whose logs this one watches, https URLs. */
  readonly peers: readonly string[];
}

const MIB = 1024 * 1024;

/** `core.audit` of the KMS. @param url schema for the URL of a KMS */
export function auditTable(url: z.ZodType<string>) {
  return z
    .strictObject({
      directory: pathOrBlank.nullable().default(null),
      segment_mib: z.number().int().min(1).max(64).default(4),
      retention_days: z.number().int().min(1).max(36_500).optional(),
      peers: z.array(url).max(16).nullable().default(null),
    })
    .refine((raw) => raw.retention_days === undefined || raw.directory !== '', {
      path: ['retention_days'],
      error: 'needs a directory: with directory = "" the KMS keeps no files',
    });
}

/** @param join the KMSs that are watched unless others are named */
export function auditOf(raw: z.infer<ReturnType<typeof auditTable>>, join: readonly string[]): AuditConfig {
  return {
    directory: raw.directory,
    segmentBytes: raw.segment_mib * MIB,
    retentionDays: raw.retention_days,
    peers: raw.peers ?? join,
  };
}
