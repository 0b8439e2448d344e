// Finds out whether the fleet's folder has all that the replicas had recorded by some moment.
import { logDirectory } from '../../../kms/audit/epoch-logs.ts';
import { type StoredLog, storedLogs } from '../../../kms/audit/log-pages.ts';
import { readLogFile } from '../../../kms/audit/read-log.ts';
import { fetchPage } from '../../audit/remote-logs.ts';
import { logFolder } from '../../shared/fleet-folder/paths.ts';
import { type Administered, answersOnAdminPort, type Replica } from '../state/replicas.ts';
import type { Run } from '../run.ts';
import { withLostLogEnd } from './saved-logs.ts';

const TIME = /"time":"([^"]+)"/;

/** The names of the machines, retired ones too, that may have a record from before `moment` which is not saved. */
export async function unsavedBefore(run: Run, replicas: readonly Replica[], moment: Date): Promise<string[]> {
  const names = [...run.without, ...(await withLostLogEnd(run.fleet))];
  for (const replica of replicas) {
    const isSaved = answersOnAdminPort(replica) && (await isSavedUpTo(run, replica, moment).catch(() => false));
    if (!isSaved) names.push(replica.name);
  }
  return [...new Set(names)];
}

async function isSavedUpTo({ fleet }: Run, replica: Administered, moment: Date): Promise<boolean> {
  const logs = replica.port.logs.logs;
  for (const log of logs)
    if (!((await firstUnsavedTime(logFolder(fleet, replica.name), replica, log)) >= moment.getTime())) return false;
  return logs.length > 0;
}

/** Unix milliseconds; Infinity if every record is saved, and NaN if the time is not known. */
async function firstUnsavedTime(folder: string, { port }: Administered, served: StoredLog): Promise<number> {
  const { rootEpoch, firstFile } = served;
  const saved = (await storedLogs(folder).catch(() => [])).find(({ log }) => log === served.log);
  if (saved !== undefined && saved.lastFile < firstFile) return Number.NaN;
  const file = saved?.lastFile ?? firstFile;
  const offset = saved === undefined ? 0 : (await readLogFile(logDirectory(folder, rootEpoch), file)).length;
  let page = await fetchPage(port.call, { rootEpoch, file, offset });
  if (page.data.length === 0 && page.nextFile !== '')
    page = await fetchPage(port.call, { rootEpoch, file: page.nextFile });
  return page.data.length === 0 ? Infinity : Date.parse(TIME.exec(Buffer.from(page.data).toString())?.[1] ?? '');
}
