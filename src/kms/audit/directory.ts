import { join } from 'node:path';
import type { KmsConfig } from '../config/kms-config.ts';

/** The directory of the log; null to record in the log of the process. */
export function auditDirectory({ certDir, keyringDir, audit }: KmsConfig): string | null {
  return audit.insecureNoDisk ? null : (audit.directory ?? join(keyringDir ?? certDir, 'audit'));
}
