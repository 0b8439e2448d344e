// The planned rotation of one application, which moves it to a higher app epoch.
import { versionsOf, versionsWithDisk } from '../../policy/new-keys.ts';
import { pastOfApp, readPast } from '../../policy/past.ts';
import {
  composeFilesOf,
  KEEP_APP_EPOCH,
  stepsAfter,
  strandedVersions,
  strandingRefusal,
  unknownDisks,
} from '../../shared/project/new-keys.ts';
import { composeFilesOfApp } from '../folder/apps.ts';
import { policyOf } from '../policy/store-contents.ts';
import { knownAppEpochs } from '../state/app-epochs.ts';
import {
  type App,
  appStatesOf,
  confirmAppEpoch,
  demandAppInPolicy,
  isPossibleAppEpoch,
  lookAtApp,
  refusalWithNextCommand,
} from './app-state.ts';
import { ensureBackup } from '../backup/backup.ts';
import { demandWorkingFleet, everyReplica, whatWasNotChecked } from '../state/demand.ts';
import { stoppedAt } from '../finding.ts';
import { changePolicy } from '../policy/change-policy.ts';
import { EARLIER_KEYS } from './rotation-advice.ts';
import type { Run } from '../run.ts';

/** `dstack fleet rotate --app`. The operator names the epoch, so that a repetition raises nothing twice. */
export async function rotateApp(run: Run, appId: string, wantedEpoch: number | undefined): Promise<readonly string[]> {
  run.say(EARLIER_KEYS);
  await demandAppInPolicy(run, appId);
  const app = await lookAtApp(run, appId);
  const to = await demandTargetEpoch(app, wantedEpoch);
  if (app.current < to) await demandSafeToRaise(app);
  await raiseAppEpoch(app, to);
  const picture = await confirmAppEpoch(app, to);
  const backupAdvice = await ensureBackup(run);
  return [
    `${everyReplica(picture)} has ${appId} at app epoch ${to}.`,
    backupAdvice,
    ...whatWasNotChecked(picture),
    `The application's guests get the keys of app epoch ${to} when they boot.`,
    ...stepsAfter(run.newKeys ?? {}),
  ];
}

/**
 * Returns the app epoch that --to names.
 * @throws Stopped if it is missing or too low. The error advises the first app epoch that has never been in force.
 */
async function demandTargetEpoch(app: App, wanted: number | undefined): Promise<number> {
  if (isPossibleAppEpoch(app, wanted)) return wanted;
  const { run, appId, current } = app;
  const { highestAppEpoch } = pastOfApp(await readPast(run.fleet.policy), appId);
  const next = Math.max(current, highestAppEpoch, knownAppEpochs(run.fleet).get(appId)?.highest ?? 0) + 1;
  const text = `this application is at app epoch ${current}: give --to ${next}`;
  throw refusalWithNextCommand('USAGE', appId, `--app ${appId} --to ${next}`, text);
}

/**
 * Checks that the fleet works, and that the application's machines will boot. For a contract, `dstack chain register`
 * checks the machines, since it makes the change.
 * @throws Stopped
 */
async function demandSafeToRaise({ run, appId }: App): Promise<void> {
  // This comes before the edit, since a copy of the policy that lacks a revocation would give the new keys to the
  // revoked version.
  await demandWorkingFleet(run);
  const { fleet, newKeys = {} } = run;
  const policy = await policyOf(fleet);
  if (policy === null) return;
  const files = [...composeFilesOfApp(fleet, appId), ...composeFilesOf(newKeys)];
  const stranded = [
    ...unknownDisks(appId, versionsOf(policy, appId), newKeys),
    ...strandedVersions({ appId, versions: versionsWithDisk(policy, appId), root: null }, files, newKeys),
  ];
  if (stranded.length > 0) throw stoppedAt('APPLICATIONS_STRANDED', appId, strandingRefusal(stranded, KEEP_APP_EPOCH));
}

function raiseAppEpoch(app: App, to: number): Promise<void> {
  const { run, appId } = app;
  const edits = [{ kind: 'set-app-epoch', appId, epoch: to }] as const;
  return changePolicy(run, { code: 'SET_APP_EPOCH', subject: appId, edits }, async () =>
    (await appStatesOf(app)).filter(({ epoch }) => epoch !== to).map(({ name }) => name),
  );
}
