import { messageChain } from '../errors/base.js';
import { type Log, reasonOf } from '../log/log.js';
import type { Audit } from './audit-record.js';

/**
 * Writes audit records as log lines: procedure, caller, outcome and duration. Records hold no payloads, so none can
 * reach a log. Internal errors are logged here and nowhere else.
 */
export function auditTo(log: Log): Audit {
  return (record, error) => {
    if (error === null) log.info(record, 'call');
    else log.warn({ ...record, reason: reasonOf(error), error: messageChain(error) }, 'call');
  };
}
