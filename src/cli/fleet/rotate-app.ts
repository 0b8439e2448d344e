import { setAppEpoch } from '../policy/changes.js';
import { knownAppEpochs } from './app-epochs.js';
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
import { demandSound, everyReplica, uncheckedIn } from './demand.js';
import { stoppedAt } from './finding.js';
import { changePolicy } from './policy-steps.js';
import type { Run } from './run.js';

/** `dstack fleet rotate --app`. The operator names the epoch, so that a repetition raises nothing twice. */
export async function rotateApp(run: Run, appId: string, wanted: number | undefined): Promise<readonly string[]> {
  await demandInPolicy(run, appId);
  const app = await lookAtApp(run, appId);
  const to = demandNumber(app, wanted);
  if (app.current < to) await demandSafeToRaise(app);
  await raiseAppEpoch(app, to);
  const sound = await confirmAppEpoch(app, to);
  const backup = await ensureBackup(run);
  return [
    `${everyReplica(sound)} has ${appId} at app epoch ${to}.`,
    backup,
    ...uncheckedIn(sound),
    'Its machines get the keys of that epoch when they boot.',
  ];
}

/** Returns the number of --to. @throws Stopped with the next unused number, if it is missing or too low */
function demandNumber(app: App, wanted: number | undefined): number {
  if (isPossibleNumber(app, wanted)) return wanted;
  const { run, appId, current } = app;
  const next = Math.max(current, knownAppEpochs(run.fleet).get(appId)?.highest ?? 0) + 1;
  const text = `this application is at app epoch ${current}: give --to ${next}`;
  throw nextCommand('USAGE', appId, `--app ${appId} --to ${next}`, text);
}

async function demandSafeToRaise(app: App): Promise<void> {
  // A copy of the policy that lacks a revocation would give that version the new keys.
  await demandSound(app.run);
  const strandings = await strandingRisksOf(app);
  const text = [...strandings, 'To go on all the same, set the app epoch in the policy yourself.'];
  if (strandings.length > 0) throw stoppedAt('APPLICATIONS_STRANDED', app.appId, text);
}

function raiseAppEpoch(app: App, to: number): Promise<void> {
  const { run, appId } = app;
  return changePolicy(run, {
    code: 'SET_APP_EPOCH',
    subject: appId,
    order: `set the app epoch of ${appId} to ${to}`,
    onChain: appEpochOnChain(appId, to),
    edit: (policy) => setAppEpoch(policy, appId, to),
    behind: async () => (await statesOf(app)).filter(({ epoch }) => epoch !== to).map(({ name }) => name),
  });
}
