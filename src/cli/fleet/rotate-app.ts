import { rm } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { KMS } from '../../../gen/dstack/kms/v1/kms_pb.js';
import { openPinnedKms } from '../../client/pinned-kms.js';
import { leakedEpochIn } from '../../kms/epochs/app-leak.js';
import { allowsImage } from '../../kms/policy/file/file-denial-reasons.js';
import { appEpochFindings, bootFlowOf, type Caller, historyOf, mayStrand } from '../../kms/reports/key-history.js';
import { messageChain } from '../../lib/errors/base.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { markLeaked, setAppEpoch } from '../policy/changes.js';
import { loadPolicy } from '../policy/edit.js';
import { knownAppEpochs, noteAppEpochs, noteLogsAfterLeak } from './app-epochs.js';
import { gatherApplications } from './applications.js';
import { ensureBackup } from './backup.js';
import { demandSound, uncheckedIn } from './demand.js';
import { finding, Stopped, stoppedAt } from './finding.js';
import { appLeakFile, noteIncompleteLogs, readAppLeaks } from './leak-file.js';
import { type AppPast, type AppState, isMarked, whyUnfit } from './leak-number.js';
import { readMachines } from './machines.js';
import { SLOW_CALL_MS } from './main-port.js';
import { changePolicy, isOnChain, policiesOf } from './policy-steps.js';
import type { Administered } from './replicas.js';
import { fleetForRotation } from './rotate-root.js';
import { everyReplica, keepJson, refused, type Run, warn } from './run.js';
import { logFolder, saveAllLogs, savedVersions, saveLogOf } from './saved-logs.js';
import { trustedRoots } from './trusted-roots.js';

const FINISH =
  'If you only meant to finish an interrupted run, `dstack fleet backup` does that. Then run `dstack fleet status`.';

/** `dstack fleet rotate --app`. The operator names the epoch, so that a repetition raises nothing twice. */
export async function rotateApp(
  run: Run,
  appId: string,
  to: number | undefined,
  isLeaked: boolean,
): Promise<readonly string[]> {
  const policies = policiesOf(run.fleet);
  if (policies.some(({ apps }) => apps?.has(appId) !== true)) throw refused(`the policy has no application ${appId}`);
  if (isLeaked && policies.some(({ general }) => general?.gatewayAppId.toLowerCase().endsWith(appId)))
    throw refused(
      'this is the gateway, whose old certificate guests would still accept: run `dstack fleet rotate --leaked` without --app',
    );
  if (isLeaked && isOnChain(run.fleet))
    throw refused(
      'a contract cannot mark a leak: revoke every version with `dstack chain revoke`, and then repeat this command without --leaked',
    );
  const replicas = await fleetForRotation(run);
  const states = (): Promise<AppState[]> => Promise.all(replicas.map((one) => stateOn(run, one, appId)));
  const before = await states();
  const current = Math.max(...before.map(({ epoch }) => epoch));
  const open = readAppLeaks(run.fleet).find((leak) => leak.appId === appId)?.appEpoch;
  const unread = isLeaked ? await saveAllLogs(run, replicas) : [];
  // A replica knows only its own log. So only the saved ones show all versions, and an epoch from before a rollback.
  const uses = isLeaked ? await savedVersions(run, (version) => version.appId === appId) : new Map<string, number>();
  for (const name of unread.filter((one) => !run.warnings?.some(({ subject }) => subject === one))) {
    const text = `the mark may miss a version that only ${name} has served. If you can, bring it back or copy its whole log into ${logFolder(run.fleet, name)}. Then repeat this command with the next number, before you allow a new version.`;
    warn(run, finding('LOG_INCOMPLETE', name, text));
  }
  const known = knownAppEpochs(run.fleet).get(appId);
  const served = [...new Set([...uses.keys(), ...(known?.leak?.composeHashes ?? [])])];
  const used = Math.max(0, ...uses.values());
  const highest = Math.max(current, used, known?.highest ?? 0);
  const next = highest + 1;
  const refuse = async (code: Stopped['code'], ...text: string[]): Promise<never> => {
    // The operator may have finished the open leak by hand.
    if (isLeaked && open !== undefined && before.every((state) => isMarked(state, open)))
      await rm(appLeakFile(run.fleet, appId));
    throw nextNumber(code, appId, next, isLeaked, ...text);
  };
  if (to === undefined || to < Math.max(current, 1))
    return refuse('USAGE', `this application is at app epoch ${current}: give --to ${next}`);
  const isResumed = isLeaked && to === current;
  const logs = logsOf(run, replicas);
  // Only whole logs show that a number from an earlier run has not been served since.
  const gaps = [
    ...(unread.length > 0 ? [`the log of ${unread.join(', ')} cannot be read`] : []),
    ...(known?.highest === to && !isDeepStrictEqual(known.logs, logs) ? ['a log may have been lost since'] : []),
  ];
  const past = { states: before, used, highest, gap: open === to ? null : (gaps[0] ?? null) };
  const unfit = isLeaked ? whyUnfit(to, { ...past, policy: policyAbout(run, appId, to) }) : null;
  if (unfit !== null) {
    const mayFinish = isResumed && before.every((state) => isMarked(state, to));
    return refuse('REFUSED', `${unfit}: for a new leak, give --to ${next}.`, ...(mayFinish ? [FINISH] : []));
  }
  if (isLeaked && !isResumed) await keepJson(appLeakFile(run.fleet, appId), { appEpoch: to });
  if (isLeaked) await noteIncompleteLogs(run, appId);
  if (!isLeaked && current < to) {
    // A copy of the policy that lacks a revocation would give that version the new keys.
    await demandSound(run);
    const strandings = await strandingsOf(run, replicas, appId);
    const text = [...strandings, 'If you know better, set the app epoch in the policy yourself.'];
    if (strandings.length > 0) throw stoppedAt('APPLICATIONS_STRANDED', appId, text);
  }
  const among = policies.length === 0 && served.length > 0 ? ` (the logs show ${served.join(', ')})` : '';
  await changePolicy(run, {
    code: isLeaked ? 'MARK_APP_LEAK' : 'SET_APP_EPOCH',
    subject: appId,
    order: `${isLeaked ? `mark the leak, refuse every version so far${among}, and ` : ''}set the app epoch of ${appId} to ${to}`,
    onChain: [
      `register --app-id ${appId} --app-epoch ${to} --activate --compose-hash <each version that is to get the new keys> <--any-device, or each --device>`,
    ],
    edit: (policy) => (isLeaked ? markLeaked(policy, appId, to, served) : setAppEpoch(policy, appId, to)),
    behind: async () =>
      (await states()).flatMap((one) => (one.epoch === to && (!isLeaked || isMarked(one, to)) ? [] : one.name)),
  });
  if ((await states()).some(({ isExposed }) => isExposed))
    throw nextNumber(
      'REFUSED',
      appId,
      to + 1,
      true,
      `app epoch ${to} was served before the leak, so the thief may have it: repeat this command with --leaked --to ${to + 1}`,
    );
  // With this call, each replica compares the application with its peers. The judge then sees the result.
  const request = { appId: Buffer.from(appId, 'hex') };
  await Promise.all(replicas.map(({ port }) => port.call(Admin.method.checkAppEpoch, request, SLOW_CALL_MS)));
  const sound = await demandSound(run);
  if (policies.length === 0) await noteAppEpochs(run.fleet, [[appId, { appEpoch: to }]]);
  if (isLeaked) await noteLogsAfterLeak(run.fleet, appId, logs);
  const backup = await ensureBackup(run);
  if (isLeaked) await rm(appLeakFile(run.fleet, appId), { force: true });
  return [
    `${everyReplica(run)} has ${appId} at app epoch ${to}.`,
    ...(isResumed && (open !== to || unread.length > 0)
      ? [`It had that epoch before this run. If those keys have leaked too, give --to ${to + 1}.`]
      : []),
    backup,
    ...uncheckedIn(sound),
    ...(isLeaked
      ? [
          'Copy its data out while it runs. Allow a new version, replace and seal its secrets, and deploy it on a fresh disk.',
          policies.length > 0
            ? 'Never allow an earlier version again. Only those in the policy or in a saved log are barred.'
            : `Never allow an earlier version again. The replicas bar only those that they have served. Your policy was not read, so check that it refuses all of them${among}.`,
          ...unread.map((name) => `The log of ${name} was not read in full.`),
          ...(await strandingsOf(run, replicas, appId).catch((error: unknown) => [messageChain(error)])).map(
            (text) => `Warning: ${text}.`,
          ),
        ]
      : ['Its machines get the keys of that epoch when they boot.']),
  ];
}

function policyAbout({ fleet }: Run, appId: string, to: number): AppPast['policy'] {
  try {
    for (const path of fleet.policyFiles) markLeaked(loadPolicy(path), appId, to);
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    return 'has allowed a version';
  }
  return fleet.policyFiles.length === 0 ? 'no file' : 'has allowed none';
}

/** It changes whenever a machine comes, leaves or loses its disk. */
function logsOf({ fleet }: Run, replicas: readonly Administered[]): string[] {
  const served = replicas.flatMap(({ port }) => port.logs?.logs.map(({ log }) => log) ?? []);
  return [...served, ...readMachines(fleet, 'retired').map(({ name }) => name)].toSorted();
}

function nextNumber(code: Stopped['code'], appId: string, to: number, isLeaked: boolean, ...text: string[]): Stopped {
  const command = `dstack fleet rotate${isLeaked ? ' --leaked' : ''} --app ${appId} --to ${to}`;
  return new Stopped(code, [finding('NEXT_COMMAND', appId, text, command)]);
}

export async function stateOn(
  { fleet }: Run,
  { name, url, rootEpoch }: Administered,
  appId: string,
): Promise<AppState> {
  const roots = trustedRoots(fleet);
  const signers = roots.map(({ k256_pubkey }) => Buffer.from(k256_pubkey, 'hex'));
  const kms = await openPinnedKms(url, Buffer.from(roots[rootEpoch]?.ca_pubkey ?? '', 'hex'), false, signers);
  const key = await kms.call(KMS.method.getSealedEnvPubKey, { appId: Buffer.from(appId, 'hex') });
  return {
    name,
    epoch: key.appEpoch,
    lastLeaked: leakedEpochIn(key.leakNotice),
    isExposed: key.leaked,
  };
}

async function strandingsOf(run: Run, replicas: readonly Administered[], appId: string): Promise<readonly string[]> {
  // A replica before 0.5 does not list its callers, so they are read from its log.
  for (const replica of replicas) if (replica.id === null) await saveLogOf(run, replica);
  const { history, unlisted } = await gatherApplications(run.fleet, replicas);
  if (unlisted.length > 0)
    return [
      `it is not known yet how ${appId} has booted at ${unlisted.join(', ')}. A replica reads a long audit log once after an upgrade, so try again later`,
    ];
  const callers = history.callers.filter((caller) => caller.appId === appId);
  const problemsOf = (some: readonly Caller[]) => appEpochFindings(historyOf(history.extent, some), appId).problems;
  const [path] = run.fleet.policyFiles;
  const { general, apps } = path === undefined ? {} : loadPolicy(path).review().parts;
  const entry = apps?.get(appId);
  if (!general || typeof entry !== 'object' || !callers.some((caller) => bootFlowOf(caller) === 'new'))
    return problemsOf(callers);
  // No record says that a guest is gone. But none can boot an image that the policy refuses.
  return problemsOf(callers.filter((caller) => !mayStrand(caller) || allowsImage(caller, general, entry))).map(
    (problem) => `${problem}. If those guests are gone, remove their image from the policy`,
  );
}
