import { access, constants, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { KmsConfig } from '../config/kms-config.js';
import { whyUnwritable } from '../../lib/files/why-unwritable.js';
import { type Log, SILENT } from '../../lib/log/log.js';

/**
 * The directory of the log; null to record in the log of the process. Configurations from before the audit log name
 * none, and their key directory may be read-only, which must not stop such a KMS.
 */
export async function auditDirectory(
  { certDir, keyringDir, audit: { directory } }: KmsConfig,
  log: Log,
): Promise<string | null> {
  if (directory === '') {
    log.warn({}, 'core.audit.directory = "": what is released is recorded in this log only');
    return null;
  }
  if (directory !== null) return directory;
  const usual = join(keyringDir ?? certDir, 'audit');
  try {
    await mkdir(usual, { recursive: true, mode: 0o700 });
    // It may be there from a time when the key directory could be written.
    await access(usual, constants.W_OK);
  } catch (error) {
    // On a read-only file system, Node's recursive mkdir reports ENOENT.
    if (!isReadOnly(error) && (await whyUnwritable(usual)) === null) return usual;
    log.warn(
      { directory: usual },
      `${usual} cannot be written, so what is released is recorded in this log only: name a directory for it in core.audit.directory`,
    );
    return null;
  }
  return usual;
}

/** The configuration as it takes effect on this machine, for its weaknesses. Changes nothing. */
export async function withActualAudit(config: KmsConfig, log: Log = SILENT): Promise<KmsConfig> {
  const { certDir, keyringDir, audit } = config;
  const cause = audit.directory === null ? await whyUnwritable(join(keyringDir ?? certDir, 'audit')) : null;
  if (cause === null) return config;
  log.warn({}, `the key directory has no place for the audit log: ${cause}`);
  return { ...config, audit: { ...audit, directory: '' } };
}

function isReadOnly(error: unknown): boolean {
  return error instanceof Error && 'code' in error && ['EROFS', 'EACCES', 'EPERM'].includes(String(error.code));
}
