// Restricts the other commands while the steps after a leak are unfinished.
import { stoppedAt } from '../finding.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { HERE, logFolder } from '../../shared/fleet-folder/paths.ts';
import { type Leak, recordsOf, saveUncheckedLeak } from '../../shared/fleet-folder/records.ts';
import { refused, type Run } from '../run.ts';

export const AFTER_LEAK = 'dstack fleet rotate --leaked';

/** True while a leaked root is being replaced, which lasts until leak.json names no old machine any more. */
export const isReplacingRoot = (leak: Leak | null): boolean => leak !== null && leak.machines.length > 0;

/** For the steps that only a recorded leak leads to. */
export function openLeak(fleet: FleetFile): Leak {
  const { leak } = recordsOf(fleet);
  if (leak === null) throw refused(`the record of the leak has gone from ${fleet.directory}. Put it back`);
  return leak;
}

/** The command to advise in place of `apply` or `backup`, whose work the steps after a leak do. */
export const commandDuring = (leak: Leak | null, usual: string): string => (isReplacingRoot(leak) ? AFTER_LEAK : usual);

/**
 * Writes a reminder file if this run has warned of incomplete audit logs, and otherwise removes that file. With
 * incomplete logs, only the operator knows all versions from before the leak. The operator checks them, and then
 * deletes the file.
 * @param leak "root", or the id of the leaked application
 */
export async function noteIncompleteLogs({ fleet, warnings = [] }: Run, leak: string): Promise<void> {
  const incomplete = warnings.filter(({ code }) => code === 'LOG_INCOMPLETE');
  const machines = [...new Set(incomplete.map(({ subject }) => subject))];
  await saveUncheckedLeak(fleet, leak, machines);
}

/** Stops the other commands while a leaked root is replaced, since they would hand the new root to the old machines. */
export function assertNoOpenLeak(fleet: FleetFile): void {
  if (!isReplacingRoot(recordsOf(fleet).leak)) return;
  const text = `the leaked root is being replaced: go on with \`${AFTER_LEAK}\``;
  throw stoppedAt('LEAK_OPEN', '', text, AFTER_LEAK);
}

/** Says where the audit records are that a partial copy of a retired machine's log lacks. */
export const partialCopyText = (fleet: FleetFile, name: string): string =>
  `this folder lacks the last audit records of ${name}. The operator who retired ${name} has them: put their ${logFolder(HERE, name)} in place of ${logFolder(fleet, name)}.`;
