import { DstackError } from './base.ts';

/** A release could not be recorded, so it did not happen. The cause is that of the file system. */
export type AuditLogCode = 'AUDIT_LOG_UNWRITABLE';

export class AuditLogError extends DstackError<AuditLogCode> {}
