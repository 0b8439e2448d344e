import { DstackError } from '../errors/base.ts';
import { ServiceError } from '../errors/service-error.ts';

/** The logger interface this project uses; pino implements it. */
export interface Log {
  debug?(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}

/** A logger that drops everything. */
export const SILENT: Log = { info: () => undefined, warn: () => undefined, error: () => undefined };

/**
 * The code behind the public one, e.g. TCB_STATUS_NOT_ACCEPTED behind UNAUTHORIZED (docs/reference/refusals.md); null when there
 * is none. For log and metrics only.
 */
export function reasonOf(error: Error): string | null {
  let at: unknown = error;
  while (at instanceof ServiceError) at = at.cause;
  return at instanceof DstackError ? at.code : null;
}

/** Takes lines that neither a log level nor a slow reader may drop. */
export interface RecordLog extends Pick<Log, 'info'> {
  /** Resolves once the lines have left this process, and rejects if that takes long. Missing where nothing is buffered. */
  readonly flushed?: () => Promise<void>;
}
