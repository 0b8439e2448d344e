// Fetches the audit log of a machine that was retired without it, once that machine answers again.
import { finding } from '../finding.ts';
import { summariesIn } from '../folder/logs.ts';
import { hasUnfetchedLog, type Machine, readMachines } from '../folder/machines.ts';
import { listedName, logFolder } from '../../shared/fleet-folder/paths.ts';
import {
  addLeakedVersions,
  addVersionsToLeak,
  clearUncheckedRootLeak,
  recordsOf,
} from '../../shared/fleet-folder/records.ts';
import { look } from '../state/look.ts';
import { AFTER_LEAK } from '../leak/open-leak.ts';
import { answersOnAdminPort } from '../state/replicas.ts';
import { type Run, warn } from '../run.ts';
import { noteSavedLog, trySaveLogOf } from './saved-logs.ts';

/** Asks each such machine, and saves its log if it answers. One that does not answer is no fault. */
export async function fetchLateLogs(run: Run): Promise<void> {
  const { fleet } = run;
  const retired = readMachines(fleet, 'retired');
  const all = [...readMachines(fleet), ...retired];
  // Machines of one name share a folder for their logs, in which a later copy would set the other's aside.
  const hasOwnName = ({ name }: Machine): boolean =>
    all.filter((other) => listedName(other.name) === listedName(name)).length === 1;
  const hasOwnAddress = ({ url, admin }: Machine): boolean =>
    !fleet.replicas.some((entry) => entry.url === url || entry.admin === admin);
  const wanted = retired.filter((one) => hasUnfetchedLog(one) && hasOwnName(one) && hasOwnAddress(one));
  const states = await Promise.all(wanted.map(async (machine) => ({ machine, replica: await look(fleet, machine) })));
  for (const { machine, replica } of states) {
    if (!answersOnAdminPort(replica) || !(await trySaveLogOf(run, replica))) continue;
    if (replica.rootEpoch < recordsOf(fleet).firstSafeEpoch) await noteLeakedVersionsOf(run, machine);
    await noteSavedLog(fleet, machine);
    run.say(`The audit log of the retired machine ${machine.name} is saved now. Shut that machine down.`);
  }
}

/** Counts the versions in the log of a machine from before the leak of a root among those that had the leaked keys. */
async function noteLeakedVersionsOf(run: Run, { name }: Machine): Promise<void> {
  const { fleet } = run;
  const { leak, leakedVersions } = recordsOf(fleet);
  const known = new Set([...leakedVersions, ...(leak?.versions ?? [])]);
  const summaries = [...(await summariesIn([logFolder(fleet, name)])).values()];
  const served = summaries.flatMap(({ facts }) => facts.of('version')).map(({ composeHash }) => composeHash);
  const missed = [...new Set(served)].filter((hash) => !known.has(hash));
  if (missed.length === 0) {
    if (summaries.every(({ isWhole }) => isWhole)) await clearUncheckedRootLeak(fleet, name);
    return;
  }
  await (leak === null ? addLeakedVersions(fleet, missed) : addVersionsToLeak(fleet, missed));
  const command = `${AFTER_LEAK} --revoke`;
  const text = `the log of ${name} shows more versions that had the leaked keys: ${missed.join(', ')}. Run \`${command}\`, which blocks them.`;
  warn(run, finding('NEXT_COMMAND', name, text, command));
}
