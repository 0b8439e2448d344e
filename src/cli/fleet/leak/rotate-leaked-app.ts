// The steps after the leak of one application's keys. They block every version so far, and move the application to an
// app epoch whose keys nobody has got. The operator names that epoch with --to, so an interrupted run can be repeated.
import { isDeepStrictEqual } from 'node:util';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { LOSE_MUTUAL_TLS } from '../../delayed-effects.ts';
import { markLeaked } from '../../policy/changes.ts';
import { loadPolicy } from '../../policy/edit.ts';
import { hasAllowedUnder, type PastApp, pastOfApp, readPast, versionsEverOf } from '../../policy/past.ts';
import { knownAppEpochs, noteLogsAfterLeak } from '../state/app-epochs.ts';
import {
  type App,
  appStatesOf,
  confirmAppEpoch,
  demandAppInPolicy,
  isPossibleAppEpoch,
  lookAtApp,
  refusalWithNextCommand,
} from '../rotation/app-state.ts';
import { ensureBackup } from '../backup/backup.ts';
import { everyReplica, whatWasNotChecked } from '../state/demand.ts';
import { BACKUP, finding } from '../finding.ts';
import { hasDatabase } from '../../shared/fleet-file/fleet-file.ts';
import { readMachines } from '../folder/machines.ts';
import { logFolder } from '../../shared/fleet-folder/paths.ts';
import { recordsOf, saveAppLeak, saveUncheckedLeak } from '../../shared/fleet-folder/records.ts';
import { type AppPast, type AppState, hasLeakRecord, whyMayHaveLeaked } from './leak-number.ts';
import { noteIncompleteLogs } from './open-leak.ts';
import { isOnChain } from '../policy/by-hand.ts';
import { changePolicy } from '../policy/change-policy.ts';
import { policyOf } from '../policy/store-contents.ts';
import { refused, type Run, warn } from '../run.ts';
import { saveAllLogs, savedVersions, warnOfMissingRecords } from '../logs/saved-logs.ts';

const FINISH =
  'If you only meant to finish an interrupted run, `dstack fleet backup` does that. Then run `dstack fleet status`.';

/** All that is known of the keys that an application has had. */
interface Past {
  /** The application's versions and app epochs in the database's history. */
  readonly history: PastApp;
  /** True if they show every policy that has been in force, so that a gap in an audit log hides nothing. */
  readonly isHistoryWhole: boolean;
  /** The highest app epoch in the saved logs. */
  readonly used: number;
  /** The highest app epoch that has been in force. */
  readonly highest: number;
  /** The compose hashes that have had keys, or could get them. */
  readonly served: readonly string[];
  /** The machines of whose log a part is missing that the history does not make up for. */
  readonly unread: readonly string[];
  /** The names of the replicas' logs and of the retired machines. This list changes whenever a machine comes, leaves or loses its disk. */
  readonly logs: readonly string[];
  /** The app epoch of an earlier run that has not ended. */
  readonly open: number | undefined;
}

/** Runs `dstack fleet rotate --leaked --app`, and returns its closing sentences. */
export async function rotateLeakedApp(
  run: Run,
  appId: string,
  wantedEpoch: number | undefined,
): Promise<readonly string[]> {
  await demandAppInPolicy(run, appId);
  await demandLeakRecordable(run, appId);
  const app = await lookAtApp(run, appId);
  const past = await gatherPast(app);
  const to = await demandUnusedAppEpoch(app, past, wantedEpoch);
  await noteLeakStepsBegun(app, past, to);
  await recordLeak(app, past, to);
  const picture = await confirmAppEpoch(app, to);
  await noteLogsAfterLeak(run.fleet, appId, past.logs);
  const backupAdvice = await ensureBackup(run);
  await noteLeakStepsEnded(app);
  return [
    `${everyReplica(picture)} has ${appId} at app epoch ${to}.`,
    ...repetitionWarning(app, past, to),
    backupAdvice,
    ...whatWasNotChecked(picture),
    ...remainingSteps(app, past),
  ];
}

/** @throws CommandError REFUSED if a leak record of this application would not help, or cannot be made */
async function demandLeakRecordable({ fleet }: Run, appId: string): Promise<void> {
  if ((await policyOf(fleet))?.general?.gatewayAppId.toLowerCase().endsWith(appId))
    throw refused(
      'this is the gateway, whose old certificate guests would still accept: run `dstack fleet rotate --leaked` without --app',
    );
  if (isOnChain(fleet))
    throw refused(
      'a contract cannot record a leak. If this application is the gateway, run `dstack fleet rotate --leaked` without --app.',
      'Otherwise revoke every version with `dstack chain revoke`, after which its guests do not boot again. Then repeat this command without --leaked, and take the four steps of "One application" in docs/guides/after-a-leak.md.',
    );
}

/**
 * Saves the replicas' logs, and gathers what they and the history of a database show of the application. A replica knows
 * only its own callers, so it takes all logs to show every version, and any app epoch from before a rollback.
 */
async function gatherPast({ run, appId, replicas, current }: App): Promise<Past> {
  const { fleet } = run;
  const open = recordsOf(fleet).appLeaks.find((leak) => leak.appId === appId)?.appEpoch;
  const policyPast = await readPast(fleet.policy);
  const history = pastOfApp(policyPast, appId);
  const isHistoryWhole = policyPast?.isWhole === true;
  const withGap = await saveAllLogs(run, replicas);
  const unread = isHistoryWhole ? [] : withGap;
  if (!isHistoryWhole) await warnOfMissingRecords(run);
  const highestEpochByVersion = await savedVersions(fleet, (version) => version.appId === appId);
  warnOfUnreadLogs(run, unread);
  const known = knownAppEpochs(fleet).get(appId);
  const used = Math.max(0, ...highestEpochByVersion.values());
  const presentLogs = replicas.flatMap(({ port }) => port.logs.logs.map(({ log }) => log));
  return {
    history,
    isHistoryWhole,
    served: [
      ...new Set([...highestEpochByVersion.keys(), ...(known?.leak?.composeHashes ?? []), ...versionsEverOf(history)]),
    ],
    used,
    highest: Math.max(current, used, known?.highest ?? 0, history.highestAppEpoch),
    unread,
    logs: [...presentLogs, ...readMachines(fleet, 'retired').map(({ name }) => name)].toSorted(),
    open,
  };
}

/**
 * Warns that the audit log of each of these machines is incomplete, unless this run has warned about that machine
 * already.
 */
function warnOfUnreadLogs(run: Run, names: readonly string[]): void {
  for (const name of names) {
    if (run.warnings?.some(({ subject }) => subject === name)) continue;
    const text = `the leak record may miss a version that only ${name} has served. If you can, make that machine run again and run \`${BACKUP}\`, or copy its whole log into ${logFolder(run.fleet, name)}. Then repeat this command with the next number in --to, before you allow a new version.`;
    warn(run, finding('LOG_INCOMPLETE', name, text));
  }
}

/** Returns the number of --to if nobody can have the keys of that app epoch. @throws Stopped with the number to give instead */
async function demandUnusedAppEpoch(app: App, past: Past, to: number | undefined): Promise<number> {
  const { appId, before, current } = app;
  const { used, highest } = past;
  const next = highest + 1;
  const nextOptions = `--leaked --app ${appId} --to ${next}`;
  if (!isPossibleAppEpoch(app, to)) {
    await noteLeakStepsEndedIfRecorded(app, past);
    throw refusalWithNextCommand(
      'USAGE',
      appId,
      nextOptions,
      `this application is at app epoch ${current}: give --to ${next}`,
    );
  }
  const policy = hasAllowedUnder(past.history, to) ? 'has allowed a version' : await whatPolicyAllowedUnder(app, to);
  const reason = whyMayHaveLeaked(to, {
    states: before,
    used,
    highest,
    policy,
    gap: whyLogsMayMissEpoch(app, past, to),
  });
  if (reason === null) return to;
  await noteLeakStepsEndedIfRecorded(app, past);
  const text = [`${reason}: for a new leak, give --to ${next}.`];
  if (to === current && before.every((state) => hasLeakRecord(state, to))) text.push(FINISH);
  throw refusalWithNextCommand('REFUSED', appId, nextOptions, ...text);
}

/**
 * Removes the file of an unfinished earlier run, if every replica has that run's leak record by now. The operator may
 * have finished its steps by hand.
 */
async function noteLeakStepsEndedIfRecorded(app: App, { open: unfinishedRunEpoch }: Past): Promise<void> {
  if (unfinishedRunEpoch !== undefined && app.before.every((state) => hasLeakRecord(state, unfinishedRunEpoch)))
    await noteLeakStepsEnded(app);
}

/**
 * Says why the audit logs may fail to show that app epoch `to` has been served: a log is unreadable, or the set of logs
 * has changed since the earlier run that set this epoch ended. Returns null if there is no such reason, if the
 * history shows all, or if this run continues an unfinished one with the same epoch.
 */
function whyLogsMayMissEpoch(
  { run, appId }: App,
  { unread, logs, isHistoryWhole, open: unfinishedRunEpoch }: Past,
  to: number,
): string | null {
  if (isHistoryWhole || unfinishedRunEpoch === to) return null;
  if (unread.length > 0) return `this command did not get the whole audit log of ${unread.join(', ')}`;
  const known = knownAppEpochs(run.fleet).get(appId);
  const haveLogsChanged = known?.highest === to && !isDeepStrictEqual(known.logs, logs);
  return haveLogsChanged ? `an audit log may have been lost after app epoch ${to} came into force` : null;
}

/**
 * Finds out whether the policy has already allowed a version under app epoch `to`. It tries to record the leak in
 * a copy of the policy in memory, since that edit is refused in that case.
 */
async function whatPolicyAllowedUnder({ run, appId }: App, to: number): Promise<AppPast['policy']> {
  const policy = await loadPolicy(String(run.fleet.policy));
  try {
    markLeaked(policy, appId, to);
    return 'has allowed none';
  } catch (error) {
    if (error instanceof CommandError) return 'has allowed a version';
    throw error;
  }
}

/**
 * Notes in the fleet's folder that these steps are under way, so that an interrupted run can be repeated with the same
 * --to. That note is not written if the application has that app epoch already. Incomplete audit logs are noted either
 * way.
 */
async function noteLeakStepsBegun({ run, appId, current }: App, past: Past, to: number): Promise<void> {
  if (to !== current) await saveAppLeak(run.fleet, appId, to);
  await (past.isHistoryWhole ? saveUncheckedLeak(run.fleet, appId, []) : noteIncompleteLogs(run, appId));
}

/** Removes the file which says that the steps after this application's leak are under way. */
function noteLeakStepsEnded({ run, appId }: App): Promise<void> {
  return saveAppLeak(run.fleet, appId, null);
}

/**
 * Changes the policy so that it records the leak, blocks every version so far, and has app epoch `to`. It waits until
 * every replica shows that.
 */
function recordLeak(app: App, past: Past, to: number): Promise<void> {
  const { run, appId } = app;
  const edits = [{ kind: 'mark-app-leak', appId, epoch: to, served: past.served }] as const;
  return changePolicy(run, { code: 'MARK_APP_LEAK', subject: appId, edits }, async () => {
    const isDone = (state: AppState): boolean => state.epoch === to && hasLeakRecord(state, to);
    return (await appStatesOf(app)).filter((state) => !isDone(state)).map(({ name }) => name);
  });
}

/**
 * Warns if the application had app epoch `to` before this run, since the operator may be responding to a second leak,
 * which needs a higher epoch. No warning is needed if this run has finished an interrupted one, and every audit log was
 * read.
 */
function repetitionWarning(
  { current }: App,
  { open: unfinishedRunEpoch, unread: machinesWithUnreadLog }: Past,
  to: number,
): string[] {
  const isDoubtful = to === current && (unfinishedRunEpoch !== to || machinesWithUnreadLog.length > 0);
  return isDoubtful
    ? [`The application had app epoch ${to} before this run. If those keys have leaked too, give --to ${to + 1}.`]
    : [];
}

/** The closing sentences on what the operator must still do, and on what may not be blocked. */
function remainingSteps(app: App, past: Past): string[] {
  return [
    `Running instances keep the leaked keys. ${LOSE_MUTUAL_TLS}`,
    "Copy the application's data out while it runs. Allow a new version, replace and seal its secrets, and deploy it on a fresh disk.",
    'For these steps, see "One application" in docs/guides/after-a-leak.md.',
    `Never allow an earlier version again. Only the versions in the policy${hasDatabase(app.run.fleet) ? ', in its history' : ''} or in a saved audit log are blocked.`,
    ...past.unread.map(
      (name) =>
        `This command did not get the whole audit log of ${name}, so a version that only ${name} has served might not be blocked. Follow the warning about ${name} before you allow a new version.`,
    ),
  ];
}
