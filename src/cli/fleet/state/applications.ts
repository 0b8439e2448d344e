// Finds out which applications have fetched keys. A replica knows only its own callers, so this joins the lists of all
// replicas with the saved audit logs, which include those of retired machines.
import { Admin, type ListApplicationsResponse } from '../../../../gen/dstack/kms/v1/admin_pb.ts';
import { keyHistory } from '../../../kms/audit/log-history.ts';
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import type { Applications } from '../../../kms/rotation/application-report.ts';
import { type Caller, historyOf, type KeyHistory } from '../../../kms/rotation/key-history.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { logFolders } from '../folder/logs.ts';
import { type Machine, readMachines } from '../folder/machines.ts';
import { logFolder } from '../../shared/fleet-folder/paths.ts';
import { SLOW_CALL_MS } from './main-port.ts';
import { type Administered, answersOnAdminPort, type Replica } from './replicas.ts';
import { retiredWithPartialCopy } from '../logs/saved-logs.ts';

export interface FleetApplications {
  readonly history: KeyHistory;
  /** Names of the machines, past and present, of whose log a part or all was not read. */
  readonly unread: readonly string[];
  /** Names of the replicas that should list the callers in their log and did not, as while they first read a long one. */
  readonly unlisted: readonly string[];
  /** null unless every replica has listed its applications. */
  readonly joined: Applications | null;
}

/** A replica's answer to ListApplications; `list` is null if it gave none. */
interface Answer {
  readonly replica: Administered;
  readonly list: ListApplicationsResponse | null;
}

/**
 * Gathers the callers of the whole fleet, and names the machines whose callers may be missing.
 * @param entries the applications in the policy; null if the commands cannot read it
 */
export async function gatherApplications(
  fleet: FleetFile,
  replicas: readonly Replica[],
  entries: PolicyParts['apps'],
): Promise<FleetApplications> {
  const historyByFolder = new Map<string, KeyHistory>();
  for (const folder of logFolders(fleet)) historyByFolder.set(folder, await keyHistory(folder));
  const savedCallers = [...historyByFolder.values()].flatMap(({ callers }) => callers);
  const answers = await askForCallers(replicas.filter(answersOnAdminPort), savedCallers);
  const lists = answers.flatMap(({ list }) => list ?? []);
  const unread = [
    ...new Set([...machinesWithUnreadLog(fleet, answers, historyByFolder), ...(await retiredWithPartialCopy(fleet))]),
  ];
  const unlisted = answers.filter(hasFailedToList).map(({ replica }) => replica.name);

  const callers = [...savedCallers, ...lists.flatMap((one) => one.callers)];
  const isAnythingKnown = callers.length > 0 || lists.some(({ extent }) => extent !== 'none');
  const extentIfIncomplete = isAnythingKnown ? 'part' : 'none';
  const history = historyOf(unread.length === 0 ? 'whole' : extentIfIncomplete, callers);
  const joined = lists.length === answers.length ? joinLists(lists, history, entries) : null;
  return { history, unread, unlisted, joined };
}

/**
 * Asks each replica to list its callers. Only the first replica is also given the applications in the saved logs, to
 * ask the policy about them. That is enough, since all replicas have the same policy.
 */
function askForCallers(replicas: readonly Administered[], savedCallers: readonly Caller[]): Promise<Answer[]> {
  const savedIds = [...new Set(savedCallers.map(({ appId }) => appId))];
  return Promise.all(
    replicas.map(async (replica, index) => {
      const appIds = index === 0 ? savedIds : [];
      try {
        return { replica, list: await replica.port.call(Admin.method.listApplications, { appIds }, SLOW_CALL_MS) };
      } catch (error) {
        if (error instanceof CommandError) return { replica, list: null };
        throw error;
      }
    }),
  );
}

/**
 * Names the machines of whose audit log a part is unknown. A present machine is named unless it says that it has read
 * its whole log. A retired one is named unless the saved copy of its log is whole.
 */
function machinesWithUnreadLog(
  fleet: FleetFile,
  answers: readonly Answer[],
  saved: ReadonlyMap<string, KeyHistory>,
): string[] {
  const hasReadWhole = ({ name }: Machine): boolean =>
    answers.some(({ replica, list }) => replica.name === name && list?.extent === 'whole');
  const isSavedWhole = ({ name }: Machine): boolean => saved.get(logFolder(fleet, name))?.extent === 'whole';
  const present = readMachines(fleet).filter((machine) => !hasReadWhole(machine));
  const retired = readMachines(fleet, 'retired').filter((machine) => !isSavedWhole(machine));
  return [...present, ...retired].map(({ name }) => name);
}

/** True if the replica has a log, but has listed nothing of that log. */
function hasFailedToList({ replica, list }: Answer): boolean {
  return replica.port.logs.logs.length > 0 && (list === null || list.extent === 'none');
}

/**
 * Merges the replicas' answers to ListApplications, as if one replica had served all applications. Returns null if
 * there is no answer.
 * @param entries the applications in the policy; null if the commands cannot read it
 */
function joinLists(
  lists: readonly ListApplicationsResponse[],
  history: KeyHistory,
  entries: PolicyParts['apps'],
): Applications | null {
  const [first] = lists;
  if (first === undefined) return null;
  const union = (field: 'candidates' | 'silent' | 'dropped'): string[] => [
    ...new Set(lists.flatMap((one) => one[field])),
  ];
  const stays = new Map(lists.flatMap((one) => one.stays).map(({ appId, rootEpoch }) => [appId, rootEpoch]));
  // The replicas know only the stays that they have asked the policy about, so those in the policy file are added.
  // judge/policy.ts checks that this file is in force.
  for (const [appId, entry] of entries ?? [])
    if (typeof entry === 'object' && entry.rootEpoch !== undefined) stays.set(appId, entry.rootEpoch);
  return {
    history,
    policyKind: first.policyKind === 'listed' || first.policyKind === 'monotonic' ? first.policyKind : 'asked',
    gateway: first.gateway,
    candidates: union('candidates').filter((id) => id === first.gateway || (entries?.has(id) ?? true)),
    stays,
    // These are the applications of which the policy has not said whether they stay. A policy file says that of all.
    silent: entries ? [] : union('silent').filter((id) => !stays.has(id)),
    dropped: union('dropped'),
    oldestStay: first.oldestStay,
    oldestServed: Math.max(...lists.map(({ oldestServed }) => oldestServed)),
  };
}
