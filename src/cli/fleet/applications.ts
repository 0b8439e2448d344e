// A replica knows only its own callers. This joins what all know with the logs that were saved, also of retired ones.
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { keyHistory } from '../../kms/audit/log-history.js';
import type { PolicyParts } from '../../kms/policy/file/policy-format.js';
import type { Applications } from '../../kms/reports/application-report.js';
import { historyOf, type KeyHistory, mayStrand } from '../../kms/reports/key-history.js';
import { CommandError } from '../../lib/errors/command-error.js';
import type { FleetFile } from './fleet-file.js';
import { listedCallers } from './listed-callers.js';
import { readMachines } from './machines.js';
import { SLOW_CALL_MS } from './main-port.js';
import { isAdministered, type Replica } from './replicas.js';
import { logFolder, logFolders } from './saved-logs.js';

export interface FleetApplications {
  readonly history: KeyHistory;
  /** Names of the machines, past and present, of whose log a part or all was not read. */
  readonly unread: readonly string[];
  /** Names of the replicas that should list the callers in their log and did not, as while they first read a long one. */
  readonly unlisted: readonly string[];
  /** null unless every replica has listed its applications, which none can before release 0.5. */
  readonly joined: Applications | null;
}

/** @param entries those of the policy; null where the commands cannot read it */
export async function gatherApplications(
  fleet: FleetFile,
  replicas: readonly Replica[],
  entries: PolicyParts['apps'],
): Promise<FleetApplications> {
  const saved = new Map<string, KeyHistory>();
  for (const folder of logFolders(fleet)) saved.set(folder, await keyHistory(folder));
  const earlier = [...saved.values()].flatMap(({ callers }) => callers);
  for (const caller of [...saved.keys()].flatMap(listedCallers).filter(mayStrand))
    earlier.push({ ...caller, time: BigInt(caller.time) });
  const appIds = [...new Set(earlier.map(({ appId }) => appId))];
  const asked = replicas.filter(isAdministered);
  const answers = await Promise.all(
    asked.map(({ port }, at) =>
      port.call(Admin.method.listApplications, { appIds: at === 0 ? appIds : [] }, SLOW_CALL_MS).catch(unknown),
    ),
  );
  const lists = answers.filter((one) => one !== null);
  const extentOf = (name: string): string | undefined => answers[asked.findIndex((one) => one.name === name)]?.extent;
  const unread = [
    ...readMachines(fleet).filter(({ name }) => extentOf(name) !== 'whole'),
    ...readMachines(fleet, 'retired').filter(({ name }) => saved.get(logFolder(fleet, name))?.extent !== 'whole'),
  ].map(({ name }) => name);
  const unlisted = asked.flatMap(({ id, name, port }) =>
    id !== null && port.logs?.logs.length && (extentOf(name) ?? 'none') === 'none' ? name : [],
  );
  const callers = [...earlier, ...lists.flatMap((one) => one.callers)];
  const isBlind = callers.length === 0 && lists.every(({ extent }) => extent === 'none');
  const history = historyOf(unread.length === 0 ? 'whole' : isBlind ? 'none' : 'part', callers);
  const [first] = lists;
  if (first === undefined || lists.length < asked.length) return { history, unread, unlisted, joined: null };

  const all = (list: 'candidates' | 'silent' | 'dropped'): string[] => [...new Set(lists.flatMap((one) => one[list]))];
  // A file has every stay, while a policy service is asked about few. The judge checks that the file is in force.
  const stays = new Map(lists.flatMap((one) => one.stays).map(({ appId, rootEpoch }) => [appId, rootEpoch]));
  for (const [appId, entry] of entries ?? [])
    if (typeof entry === 'object' && entry.rootEpoch !== undefined) stays.set(appId, entry.rootEpoch);
  const joined: Applications = {
    history,
    policyKind: first.policyKind === 'listed' || first.policyKind === 'monotonic' ? first.policyKind : 'asked',
    gateway: first.gateway,
    candidates: all('candidates').filter((id) => id === first.gateway || (entries?.has(id) ?? true)),
    stays,
    silent: entries ? [] : all('silent').filter((id) => !stays.has(id)),
    dropped: all('dropped'),
    oldestStay: first.oldestStay,
    oldestServed: Math.max(...lists.map(({ oldestServed }) => oldestServed)),
  };
  return { history, unread, unlisted, joined };
}

function unknown(error: unknown): null {
  if (error instanceof CommandError) return null;
  throw error;
}
