import { printable } from '../../encoding/printable.js';
import { logDirectory } from '../../outbound/audit/epoch-logs.js';
import type { LogRecord } from '../../outbound/audit/segment.js';

/** What the logs of a folder say beside their releases. Their members can have any type. */
export class LogEvents {
  readonly rollbacks: LogRecord[] = [];
  readonly #namedEpochs = new Set<number>();

  readonly add = (record: LogRecord): void => {
    const { event, otherEpochs } = record;
    if (event === 'rollback') this.rollbacks.push(record);
    if (event !== 'start' || !Array.isArray(otherEpochs)) return;
    for (const epoch of otherEpochs) if (Number.isSafeInteger(epoch)) this.#namedEpochs.add(Number(epoch));
  };

  /** A sentence for each log that a KMS has seen in `directory`, and that is not among `logs`. */
  missingLogs(directory: string, logs: readonly string[]): readonly string[] {
    return [...this.#namedEpochs]
      .filter((epoch) => !logs.includes(logDirectory(directory, epoch)))
      .map((epoch) => `the log of root epoch ${epoch} is missing; if it was moved away, use --partial`);
  }
}

export function rollbackLine({ time, appId, from, to, peer }: LogRecord): string {
  const text = (member: unknown): string => (typeof member === 'string' ? member : JSON.stringify(member));
  const subject = appId === undefined ? 'the root epoch' : `the app epoch of ${text(appId)}`;
  return printable(`${text(time)}  ${text(peer)} set ${subject} back from ${text(from)} to ${text(to)}`);
}
