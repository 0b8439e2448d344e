// Gathers a picture of the fleet: what the replicas show, and what this workstation has verified. judge/judge.ts turns a
// picture into findings.
import { storedLogs } from '../../../kms/audit/log-pages.ts';
import { isMadeFrom } from '../../../kms/policy/file/lineage.ts';
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import type { Revision } from '../../../kms/authorization/revision.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { NoPolicyYet } from '../../policy/document.ts';
import { loadPolicy } from '../../policy/edit.ts';
import { type RolledBackApp, rolledBackApps } from './app-epochs.ts';
import { type FleetApplications, gatherApplications } from './applications.ts';
import { type FleetFile, hasDatabase } from '../../shared/fleet-file/fleet-file.ts';
import { type Machine, readMachines } from '../folder/machines.ts';
import { logFolder } from '../../shared/fleet-folder/paths.ts';
import { type Leak, type OpenAppLeak, recordsOf } from '../../shared/fleet-folder/records.ts';
import { newestServed, type Root, trustedRoots } from '../../shared/fleet-folder/roots.ts';
import {
  damagedBackups,
  machinesInLastBackup,
  type PolicyChange,
  rootsInLastBackup,
  sinceLastBackup,
} from '../backup/last-backup.ts';
import { lookAt } from './look.ts';
import { outdatedMachines, unpinnedProviderWarning } from '../machines/machines.ts';
import { type NewerCopy, newerCopyOf } from '../policy/newer-copy.ts';
import { movedApps } from '../rotation/preparation.ts';
import { answersOnAdminPort, type Replica, serves } from './replicas.ts';
import { type ReturnedValues, returnedValues } from '../machines/returned-values.ts';
import type { Run } from '../run.ts';
import { lacksLastSavedRecord } from '../logs/saved-logs.ts';

/** The policy file or the database that fleet.toml names. */
export interface Store {
  /** The path of the file, or the URL of the database. */
  readonly path: string;
  readonly isDatabase: boolean;
  readonly revision: Revision;
  /** The number that a database had before the replicas were asked. Its editors do not wait for this command. */
  readonly numberBefore: number;
  /** True if a KMS that has seen that revision accepts this policy. */
  readonly follows: (seen: Revision) => boolean;
  /** True if its lineage names that very revision. */
  readonly isMadeFrom: (earlier: Revision) => boolean;
  readonly parts: PolicyParts;
  /** Every setting, as `dstack policy list` prints it. */
  readonly lines: readonly string[];
  readonly problems: readonly string[];
  /** A replica shows it while this policy is in force. */
  readonly digest: string;
}

/** An application's leak record, as the policy file or the replicas show it. */
export interface LeakRecord {
  readonly appId: string;
  /** The last leaked app epoch; null if it is not known. */
  readonly lastLeaked: number | null;
  /** The highest app epoch that has been in force. */
  readonly highest: number;
  /** The versions that a policy file allows and does not block. */
  readonly allowed: readonly string[];
}

/** An application with a leak record, and what the saved logs and the history of a database show of it. */
export interface LeakedApp extends LeakRecord {
  /** The versions that a machine has served, or the database has allowed, before the leak was recorded. */
  readonly earlier: readonly { readonly composeHash: string; readonly firstEpoch: number }[];
  readonly served: readonly { readonly composeHash: string; readonly highestAppEpoch: number }[];
  /** The app epochs to which it went back with a confirmation. */
  readonly rollbacks: readonly number[];
}

/** A version of which only the logs of these replicas can show whether it got leaked keys. */
export interface AwaitingLogs {
  readonly appId: string;
  readonly composeHash: string;
  readonly names: readonly string[];
  readonly nextAppEpoch: number;
}

export interface Picture {
  readonly fleet: FleetFile;
  readonly without: readonly string[];
  readonly acknowledged: readonly string[];
  /** The replicas that fleet.toml lists, unless they are new or left out. */
  readonly replicas: readonly Replica[];
  /** The replicas that fleet.toml no longer lists, and that are not retired yet. */
  readonly leaving: readonly Replica[];
  readonly machines: readonly Machine[];
  readonly retired: readonly Machine[];
  readonly returned: ReturnedValues;
  /** The keys of fleet.toml that have changed since each machine was described, by its name. */
  readonly outdated: ReadonlyMap<string, readonly string[]>;
  /** The names of the logs that were saved from each machine, by its name. */
  readonly savedLogs: ReadonlyMap<string, readonly string[]>;
  readonly roots: readonly Root[];
  /** The newest root epoch that a replica has been seen to serve; -1 for none. */
  readonly newestServed: number;
  /** All roots before this one have leaked. */
  readonly firstSafeEpoch: number;
  readonly leak: Leak | null;
  readonly appLeaks: readonly OpenAppLeak[];
  readonly leakedVersions: readonly string[];
  readonly store: Store | null;
  /** Why the database was not read, so that `store` is null. */
  readonly unreadDatabase: string | null;
  /** True if the database has answered that it has no policy. */
  readonly isDatabaseEmpty: boolean;
  readonly newerCopy: NewerCopy | null;
  readonly rolledBackApps: readonly RolledBackApp[];
  readonly rootsInLastBackup: readonly string[] | null;
  readonly machinesInLastBackup: readonly string[] | null;
  readonly damagedBackups: readonly string[];
  /** Only `status` gathers these, so they hold up no step. */
  readonly leakedApps?: readonly LeakedApp[];
  readonly awaitingLogs?: readonly AwaitingLogs[];
  /** The files of `noteIncompleteLogs`. */
  readonly uncheckedLeaks?: readonly string[];
  /** The retired machines of whose log this folder has a partial copy, if that may hide a version from before a leak. */
  readonly partialLogs?: readonly string[];
  /** The costly facts, on which no step but an activation depends. */
  readonly details?: {
    /** null until a second root exists. */
    readonly applications: FleetApplications | null;
    /** The ids of the applications that were moved to the prepared root before its activation. */
    readonly moved?: readonly string[];
    readonly sinceLastBackup: PolicyChange;
    readonly unpinnedProviders: readonly string[];
    /** Names of the replicas whose log lacks the last record that was saved from it. */
    readonly cutLogs: readonly string[];
  };
}

/**
 * Asks the replicas, and reads the policy and the fleet's folder. `withDetails` adds the facts that are costly to
 * gather.
 */
export async function observe(run: Run): Promise<Picture> {
  const { fleet, without, acknowledged = [] } = run;
  const records = recordsOf(fleet);
  const { leak } = records;
  // A database can change at any time, so it is read both before and after the replicas are asked.
  const before = hasDatabase(fleet) ? await readStore(fleet) : null;
  const [replicas, leaving] = await lookAtListedAndLeaving(run, leak);
  const machines = readMachines(fleet);
  const savedLogs = await savedLogNames(fleet, machines);
  const { store, unreadDatabase, isDatabaseEmpty } = before?.unreadDatabase
    ? before
    : await readStore(fleet, before?.store);
  return {
    fleet,
    without,
    acknowledged,
    replicas,
    leaving,
    machines,
    retired: readMachines(fleet, 'retired'),
    returned: returnedValues(fleet),
    outdated: outdatedMachines(fleet),
    savedLogs,
    roots: trustedRoots(fleet),
    newestServed: newestServed(fleet),
    firstSafeEpoch: records.firstSafeEpoch,
    leak,
    appLeaks: records.appLeaks,
    leakedVersions: records.leakedVersions,
    rolledBackApps: await rolledBackApps(fleet, store?.parts),
    machinesInLastBackup: machinesInLastBackup(fleet),
    rootsInLastBackup: rootsInLastBackup(fleet),
    damagedBackups: damagedBackups(fleet),
    store,
    unreadDatabase,
    isDatabaseEmpty,
    newerCopy: unreadDatabase === null || isDatabaseEmpty ? await newerCopyOf(fleet, store) : null,
  };
}

/**
 * Returns two lists: the state of each machine that fleet.toml lists, and that of each machine which has left
 * fleet.toml and is not retired yet.
 */
async function lookAtListedAndLeaving(run: Run, leak: Leak | null): Promise<[readonly Replica[], readonly Replica[]]> {
  if (leak === null) return Promise.all([lookAt(run, 'listed'), lookAt(run, 'leaving')]);
  // After a leak the thief may control the machines that leave, so they are asked only if no listed replica shows the
  // policy.
  const listed = await lookAt(run, 'listed');
  const isPolicyShown = listed.some((one) => serves(one) && one.policyDigest);
  return [listed, isPolicyShown ? [] : await lookAt(run, 'leaving')];
}

/**
 * For each machine, by its name, the names of the audit logs that were saved from it. A folder that cannot be read
 * counts as empty.
 */
async function savedLogNames(fleet: FleetFile, machines: readonly Machine[]): Promise<Map<string, readonly string[]>> {
  const names = new Map<string, readonly string[]>();
  for (const { name } of machines) {
    const saved = await storedLogs(logFolder(fleet, name)).catch(() => []);
    names.set(name, saved.map(({ log }) => log).filter(Boolean));
  }
  return names;
}

interface StoreReading {
  readonly store: Store | null;
  readonly unreadDatabase: string | null;
  readonly isDatabaseEmpty: boolean;
}

/**
 * Reads the fleet's policy. A database that is down or empty is no error here, so that the replicas can still be judged.
 * @param before the database as it was read before the replicas were asked
 */
export async function readStore(fleet: FleetFile, before?: Store | null): Promise<StoreReading> {
  try {
    const store = fleet.policy === null ? null : await describeStore(fleet, fleet.policy, before);
    return { store, unreadDatabase: null, isDatabaseEmpty: false };
  } catch (error) {
    const isUnavailable = error instanceof CommandError && error.code === 'UNAVAILABLE';
    const isDatabaseEmpty = error instanceof NoPolicyYet;
    if (isUnavailable || isDatabaseEmpty) return { store: null, unreadDatabase: error.message, isDatabaseEmpty };
    throw error;
  }
}

/**
 * Reads the policy file, or the database, and computes what is needed to compare it with the replicas' policy.
 * @param before the database as it was read before the replicas were asked
 */
async function describeStore(fleet: FleetFile, path: string, before?: Store | null): Promise<Store> {
  const policy = await loadPolicy(path);
  const { parts, problems } = policy.review();
  return {
    path,
    isDatabase: hasDatabase(fleet),
    revision: policy.revision,
    numberBefore: before?.revision.number ?? policy.number,
    follows: (seen) => policy.follows(seen),
    isMadeFrom: isMadeFrom(policy.get([])),
    parts,
    get lines() {
      return policy.review().lines;
    },
    problems,
    digest: policy.digest,
  };
}

/**
 * Adds the facts that are costly to gather. The applications matter only for a change of the root, so they are gathered
 * only once a replica has a second root.
 */
export async function withDetails(picture: Picture): Promise<Picture> {
  const { fleet, replicas } = picture;
  const policy = picture.store?.parts;
  const administered = replicas.filter(answersOnAdminPort);
  const hasSecondRoot = administered.some(({ port }) => port.roots.length > 1);
  const cutLogs: string[] = [];
  for (const replica of administered) if (await lacksLastSavedRecord(fleet, replica)) cutLogs.push(replica.name);
  const details = {
    cutLogs,
    applications: hasSecondRoot ? await gatherApplications(fleet, replicas, policy?.apps ?? null) : null,
    moved: await movedToNextRoot(picture),
    sinceLastBackup: sinceLastBackup(fleet, policy),
    unpinnedProviders: replicas.flatMap((one) => unpinnedProviderWarning(fleet, one)),
  };
  return { ...picture, details };
}

/** Empty unless a planned rotation awaits its activation. After a leak, every application must move. */
async function movedToNextRoot({ fleet, store, roots, firstSafeEpoch }: Picture): Promise<string[]> {
  const policy = store?.parts ?? null;
  const current = policy?.general?.currentRootEpoch;
  if (current === undefined || current < firstSafeEpoch) return [];
  const root = roots[current + 1];
  return root === undefined ? [] : movedApps(fleet, policy, current + 1, root);
}
