import { rm } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import { messageChain } from '../../lib/errors/base.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { markLeaked } from '../policy/changes.js';
import { loadPolicy } from '../policy/edit.js';
import { knownAppEpochs, noteLogsAfterLeak } from './app-epochs.js';
import {
  type App,
  appEpochOnChain,
  confirmAppEpoch,
  demandInPolicy,
  isPossibleNumber,
  lookAtApp,
  nextCommand,
  statesOf,
  strandingRisksOf,
} from './app-state.js';
import { ensureBackup } from './backup.js';
import { everyReplica, uncheckedIn } from './demand.js';
import { finding } from './finding.js';
import { appLeakFile, noteIncompleteLogs, readAppLeaks } from './leak-file.js';
import { type AppPast, type AppState, hasLeakRecord, whyMayHaveLeaked } from './leak-number.js';
import { readMachines } from './machines.js';
import { changePolicy, isOnChain, policiesOf } from './policy-steps.js';
import { keepJson, refused, type Run, warn } from './run.js';
import { logFolder, saveAllLogs, savedVersions } from './saved-logs.js';

const FINISH =
  'If you only meant to finish an interrupted run, `dstack fleet backup` does that. Then run `dstack fleet status`.';

/** All that this workstation can know of the keys that an application has had. */
interface Past {
  /** The highest app epoch in the saved logs. */
  readonly used: number;
  /** The highest app epoch that has been in force. */
  readonly highest: number;
  /** The compose hashes that have had keys. */
  readonly served: readonly string[];
  /** The machines of whose log a part is missing. */
  readonly unread: readonly string[];
  /** The names of the replicas' logs and of the retired machines. This list changes whenever a machine comes, leaves or loses its disk. */
  readonly logs: readonly string[];
  /** The app epoch of an earlier run that has not ended. */
  readonly open: number | undefined;
}

/** `dstack fleet rotate --leaked --app`. */
export async function rotateLeakedApp(run: Run, appId: string, wanted: number | undefined): Promise<readonly string[]> {
  await demandInPolicy(run, appId);
  await demandRecordable(run, appId);
  const app = await lookAtApp(run, appId);
  const past = await gatherPast(app);
  const to = await demandUnusedNumber(app, past, wanted);
  await openLeak(app, to);
  await recordLeak(app, past, to);
  const sound = await confirmAppEpoch(app, to);
  await noteLogsAfterLeak(run.fleet, appId, past.logs);
  const backup = await ensureBackup(run);
  await closeLeak(app);
  return [
    `${everyReplica(sound)} has ${appId} at app epoch ${to}.`,
    ...repetitionWarning(app, past, to),
    backup,
    ...uncheckedIn(sound),
    ...(await remainingSteps(app, past)),
  ];
}

/** @throws CommandError REFUSED if a leak record of this application would not help, or cannot be made */
async function demandRecordable({ fleet }: Run, appId: string): Promise<void> {
  if ((await policiesOf(fleet)).some(({ general }) => general?.gatewayAppId.toLowerCase().endsWith(appId)))
    throw refused(
      'this is the gateway, whose old certificate guests would still accept: run `dstack fleet rotate --leaked` without --app',
    );
  if (isOnChain(fleet))
    throw refused(
      'a contract cannot record a leak: revoke every version with `dstack chain revoke`, and then repeat this command without --leaked',
    );
}

/**
 * Saves the replicas' logs, and gathers what they show of the application. A replica knows only its own callers, so only the
 * saved logs together show every version, and any app epoch from before a rollback.
 */
async function gatherPast({ run, appId, replicas, current }: App): Promise<Past> {
  const { fleet } = run;
  const open = readAppLeaks(fleet).find((leak) => leak.appId === appId)?.appEpoch;
  const unread = await saveAllLogs(run, replicas);
  const uses = await savedVersions(run, (version) => version.appId === appId);
  warnOfUnreadLogs(run, unread);
  const known = knownAppEpochs(fleet).get(appId);
  const used = Math.max(0, ...uses.values());
  const present = replicas.flatMap(({ port }) => port.logs?.logs.map(({ log }) => log) ?? []);
  return {
    served: [...new Set([...uses.keys(), ...(known?.leak?.composeHashes ?? [])])],
    used,
    highest: Math.max(current, used, known?.highest ?? 0),
    unread,
    logs: [...present, ...readMachines(fleet, 'retired').map(({ name }) => name)].toSorted(),
    open,
  };
}

/** Warns of each of these machines, unless this run has warned of it already. */
function warnOfUnreadLogs(run: Run, names: readonly string[]): void {
  for (const name of names) {
    if (run.warnings?.some(({ subject }) => subject === name)) continue;
    const text = `the leak record may miss a version that only ${name} has served. If you can, bring that machine back or copy its whole log into ${logFolder(run.fleet, name)}. Then repeat this command with the next number, before you allow a new version.`;
    warn(run, finding('LOG_INCOMPLETE', name, text));
  }
}

/** Returns the number of --to if nobody can have the keys of that app epoch. @throws Stopped with the number to give instead */
async function demandUnusedNumber(app: App, past: Past, to: number | undefined): Promise<number> {
  const { appId, before, current } = app;
  const { used, highest } = past;
  const next = highest + 1;
  const nextOptions = `--leaked --app ${appId} --to ${next}`;
  if (!isPossibleNumber(app, to)) {
    await closeLeakIfFinished(app, past);
    throw nextCommand('USAGE', appId, nextOptions, `this application is at app epoch ${current}: give --to ${next}`);
  }
  const policy = await policyAbout(app, to);
  const reason = whyMayHaveLeaked(to, { states: before, used, highest, policy, gap: gapIn(app, past, to) });
  if (reason === null) return to;
  await closeLeakIfFinished(app, past);
  const text = [`${reason}: for a new leak, give --to ${next}.`];
  if (to === current && before.every((state) => hasLeakRecord(state, to))) text.push(FINISH);
  throw nextCommand('REFUSED', appId, nextOptions, ...text);
}

/** The operator may have finished the steps of an earlier run by hand. */
async function closeLeakIfFinished(app: App, { open }: Past): Promise<void> {
  if (open !== undefined && app.before.every((state) => hasLeakRecord(state, open))) await closeLeak(app);
}

/** Says why the logs may not show that app epoch `to` has been served. An unfinished run with that number needs no logs. */
function gapIn({ run, appId }: App, { unread, logs, open }: Past, to: number): string | null {
  if (open === to) return null;
  if (unread.length > 0) return `the log of ${unread.join(', ')} cannot be read`;
  const known = knownAppEpochs(run.fleet).get(appId);
  const haveLogsChanged = known?.highest === to && !isDeepStrictEqual(known.logs, logs);
  return haveLogsChanged ? 'a log may have been lost since' : null;
}

/** Tries the edit on copies in memory. It is refused if the policy has already allowed a version under that app epoch. */
async function policyAbout({ run, appId }: App, to: number): Promise<AppPast['policy']> {
  const policies = await Promise.all(run.fleet.policyFiles.map(loadPolicy));
  if (policies.length === 0) return 'no file';
  try {
    for (const policy of policies) markLeaked(policy, appId, to);
    return 'has allowed none';
  } catch (error) {
    if (error instanceof CommandError) return 'has allowed a version';
    throw error;
  }
}

/** Notes in the folder that these steps are under way, so that an interrupted run can be repeated with its number. */
async function openLeak({ run, appId, current }: App, to: number): Promise<void> {
  if (to !== current) await keepJson(appLeakFile(run.fleet, appId), { appEpoch: to });
  await noteIncompleteLogs(run, appId);
}

function closeLeak({ run, appId }: App): Promise<void> {
  return rm(appLeakFile(run.fleet, appId), { force: true });
}

/** Names the served versions for a person who edits the policy by hand. Returns "" if the commands edit it. */
function versionsToTell({ run }: App, { served }: Past): string {
  return run.fleet.policyFiles.length === 0 && served.length > 0 ? ` (the logs show ${served.join(', ')})` : '';
}

function recordLeak(app: App, past: Past, to: number): Promise<void> {
  const { run, appId } = app;
  return changePolicy(run, {
    code: 'MARK_APP_LEAK',
    subject: appId,
    order: `record the leak, refuse every version so far${versionsToTell(app, past)}, and set the app epoch of ${appId} to ${to}`,
    onChain: appEpochOnChain(appId, to),
    edit: (policy) => markLeaked(policy, appId, to, past.served),
    behind: async () => {
      const isDone = (state: AppState): boolean => state.epoch === to && hasLeakRecord(state, to);
      return (await statesOf(app)).filter((state) => !isDone(state)).map(({ name }) => name);
    },
  });
}

/** A run that changed no epoch may be the response to a second leak, which needs a higher number. */
function repetitionWarning({ current }: App, { open, unread }: Past, to: number): string[] {
  const isDoubtful = to === current && (open !== to || unread.length > 0);
  return isDoubtful ? [`It had that epoch before this run. If those keys have leaked too, give --to ${to + 1}.`] : [];
}

async function remainingSteps(app: App, past: Past): Promise<string[]> {
  const strandings = await strandingRisksOf(app).catch((error: unknown) => [messageChain(error)]);
  return [
    'Copy its data out while it runs. Allow a new version, replace and seal its secrets, and deploy it on a fresh disk.',
    app.run.fleet.policyFiles.length > 0
      ? 'Never allow an earlier version again. Only those in the policy or in a saved log are blocked.'
      : `Never allow an earlier version again. The replicas block only those that they have served. Your policy was not read, so check that it refuses all of them${versionsToTell(app, past)}.`,
    ...past.unread.map(
      (name) => `The log of ${name} was not read in full, so a version that only it has served may not be blocked.`,
    ),
    ...strandings.map((text) => `Warning: ${text}.`),
  ];
}
