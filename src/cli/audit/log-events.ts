import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { printable } from '../../lib/encoding/printable.ts';
import type { LogRecord } from '../../kms/audit/segment.ts';

/** Log files are untrusted, so a record's members can have any type. */
const text = (member: unknown): string => (typeof member === 'string' ? member : JSON.stringify(member));

/** Collects the rollbacks, restores and acknowledgements of audit logs, and the other logs that their start records name. */
export class LogEvents {
  readonly restores: LogRecord[] = [];
  readonly rollbacks: LogRecord[] = [];
  /** Without the confirmations of backups, which are routine and remove no evidence. */
  readonly acknowledgements: LogRecord[] = [];
  /** The root epoch of each log that a KMS found at a start, by its name. */
  readonly #named = new Map<string, string>();

  readonly add = (record: LogRecord): void => {
    const { event, otherLogs } = record;
    if (event === 'restore') this.restores.push(record);
    if (event === 'rollback') this.rollbacks.push(record);
    if (event === 'acknowledge' && record['backupId'] === undefined) this.acknowledgements.push(record);
    if (event !== 'start' || !Array.isArray(otherLogs)) return;
    for (const { epoch, log } of otherLogs.filter(isJsonObject)) this.#named.set(text(log), text(epoch));
  };

  /** A sentence for each log that a KMS has seen, and that is not among `found`. A new log of its epoch does not count. */
  missingLogs(
    found: readonly { readonly log: string }[],
    ending = '; if it was moved away, use --partial',
  ): readonly string[] {
    return [...this.#named]
      .filter(([name]) => !found.some(({ log }) => log === name))
      .map(([name, epoch]) => printable(`log ${name} of root epoch ${epoch} is missing${ending}`));
  }
}

/** The record comes before the change, which may still have failed. */
export function rollbackLine({ time, appId, from, to, peer, stay }: LogRecord): string {
  const root = stay === true ? 'the oldest root in use' : 'the root epoch';
  const subject = appId === undefined ? root : `the app epoch of ${text(appId)}`;
  return printable(`${text(time)}  ${text(peer)} ordered ${subject} back from ${text(from)} to ${text(to)}`);
}

export function acknowledgementLine({ time, peer, alarm, archived }: LogRecord): string {
  let act = 'confirmed the clock for retention';
  if (isJsonObject(alarm))
    act = `cleared the alarm about log ${text(alarm['log'])}, which had ${text(alarm['records'])} records`;
  if (isJsonObject(archived))
    act = `had records ${text(archived['first'])} to ${text(archived['last'])} of log ${text(archived['log'])} deleted as archived`;
  return printable(`${text(time)}  ${text(peer)} ${act}`);
}

export function restoreLines({ time, backupId, holders, warnings }: LogRecord): readonly string[] {
  return [
    `Restored at ${text(time)} from backup ${text(backupId)}, with the shares of ${[holders].flat().map(text).join(', ')}.`,
    ...[warnings ?? []].flat().map((warning: unknown) => `  warning: ${text(warning)}`),
  ].map(printable);
}
