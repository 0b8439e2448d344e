import { firstRecordOf } from '../../kms/audit/segment-files.ts';
import { withProgress } from '../progress.ts';

/** Told the file that is next, and the last file of its log. */
export type OnFile = (name: string, lastName: string) => void;

/** Runs `work`, and shows how far it has come in a log. */
export function withLogProgress<T>(
  verb: 'Fetching' | 'Searching' | 'Verifying' | 'Exporting' | 'Summarizing',
  work: (onFile: OnFile) => Promise<T>,
): Promise<T> {
  let place = '';
  const onFile: OnFile = (name, lastName) => {
    const [record, last] = [firstRecordOf(name) ?? 1, firstRecordOf(lastName) ?? 1];
    place = `: record ${record}${record < last ? ` of over ${last}` : ''}`;
  };
  return withProgress(
    () => `${verb} the audit log${place}`,
    () => work(onFile),
    { isStreaming: verb === 'Exporting' },
  );
}
