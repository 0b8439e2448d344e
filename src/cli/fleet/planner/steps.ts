// Takes one step of a plan.
import { isDeepStrictEqual } from 'node:util';
import { backUpFromAny, confirmLastBackup } from '../backup/backup.ts';
import { PersonMustAct, REPEAT } from '../finding.ts';
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import { activateAfterLeak, leaveOldMachines, makeRoot } from '../leak/leak-root.ts';
import { demandOldMachine } from '../leak/leak-source.ts';
import { isReplacingRoot } from '../leak/open-leak.ts';
import { adopt } from '../machines/adoption.ts';
import { discard } from '../machines/discard.ts';
import { bootstrap } from '../machines/first-root.ts';
import { closeHandoverWindows, join, spreadRoots } from '../machines/handover.ts';
import { deviceOf, measurementsOf } from '../machines/machines.ts';
import { describeAll } from '../machines/new-machines.ts';
import type { Machines } from '../machines/platform.ts';
import { demandNoLockout } from '../machines/replacement.ts';
import { retire } from '../machines/retire.ts';
import { proposeChange } from '../policy/change-policy.ts';
import { demandEveryKmsKnown, demandNewestFolder } from '../policy/old-folder.ts';
import type { Wait } from '../policy/policy.ts';
import {
  activateRoot,
  awaitFollowers,
  makeNextRoot,
  registerFirstRoot,
  registerWithStays,
  secureRoot,
} from '../rotation/next-root.ts';
import type { PreparedRoot } from '../rotation/rotation-advice.ts';
import type { Run } from '../run.ts';
import { demandWorkingFleet, wholeFleetIn } from '../state/demand.ts';
import type { Picture } from '../state/picture.ts';
import { answersOnAdminPort } from '../state/replicas.ts';
import type { RootStep, Step } from './situation.ts';

export interface Outcome {
  readonly waits: readonly Wait[];
  /** The part that it may have changed, and that must therefore be read again. */
  readonly changed: 'nothing' | 'folder' | 'replicas';
  /** A newer picture, if it has made one. */
  readonly picture?: Picture;
  readonly prepared?: PreparedRoot;
}

const outcome = (changed: Outcome['changed'], ...waits: readonly (Wait | null)[]): Outcome => ({
  changed,
  waits: waits.filter((wait) => wait !== null),
});

export async function take(
  run: Run,
  platform: Machines,
  picture: Picture,
  step: Step,
  prepared: PreparedRoot | null = null,
): Promise<Outcome> {
  const { fleet } = run;
  switch (step.step) {
    case 'prepare':
      return platform.prepare().then(() => outcome('folder'));
    case 'check-folder':
      return demandEveryKmsKnown(run, [...picture.replicas, ...picture.leaving]).then(() => outcome('nothing'));
    case 'discard':
      return outcome('replicas', ...(await discard(run, platform, step.machine)));
    case 'check-lockouts':
      return demandNoLockout(run).then(() => outcome('nothing'));
    case 'adopt':
      return adopt(run, step.entry).then(() => outcome('replicas'));
    case 'describe': {
      const { leak } = recordsOf(fleet);
      await describeAll(run, platform, step.entries, isReplacingRoot(leak) ? leak?.rootEpoch : 0);
      return outcome('replicas');
    }
    case 'bring':
      return outcome('folder', await platform.bringTo(step.machine, step.to));
    case 'identify': {
      const found = await platform.identify(step.machine);
      if ('who' in found) return outcome('nothing', found);
      const before = { measurements: measurementsOf(step.machine), device: deviceOf(fleet, step.machine) };
      return outcome(isDeepStrictEqual(found, before) ? 'nothing' : 'replicas');
    }
    case 'change':
      return outcome(step.change.edits.length > 0 ? 'replicas' : 'folder', await proposeChange(run, step.change));
    case 'bootstrap':
      return bootstrap(run, step.machine).then(() => outcome('replicas'));
    case 'close-windows':
      return closeHandoverWindows(run, step.machines).then(() => outcome('replicas'));
    case 'join':
      return join(run, step.machine, step.sources).then(() => outcome('replicas'));
    case 'fetch':
      return spreadRoots(run, step.machines, step.sources).then(() => outcome('replicas'));
    case 'show-backup':
      return confirmLastBackup(run, picture.replicas.filter(answersOnAdminPort)).then(() => outcome('replicas'));
    case 'back-up':
      run.say(await backUpFromAny(run, picture));
      return outcome('replicas');
    case 'check-names': {
      const wait = await platform.namesToMove(step.machines);
      // An old copy would send the applications back to machines that are leaving.
      if (wait !== null) await demandNewestFolder(run, picture.replicas);
      return outcome('nothing', wait);
    }
    case 'retire':
      return outcome('replicas', ...(await retire(run, picture, step.machines).catch(asWaits)));
    case 'confirm':
      return { ...outcome('folder'), picture: await demandWorkingFleet(run) };
    default:
      return takeForRoot(run, picture, step, prepared);
  }
}

/** Each of these ends the command if it must wait, since no later step could do without it. */
async function takeForRoot(
  run: Run,
  picture: Picture,
  step: RootStep,
  prepared: PreparedRoot | null,
): Promise<Outcome> {
  switch (step.step) {
    case 'register-first-root':
      return registerFirstRoot(run, step.root).then(() => outcome('replicas'));
    case 'create-root':
      return makeNextRoot(run, wholeFleetIn(picture), step.epoch).then(() => outcome('replicas'));
    case 'register-root':
      return registerWithStays(run, step.epoch, step.root).then(() => outcome('replicas'));
    case 'secure-root':
      return { ...outcome('folder'), prepared: await secureRoot(run, step.epoch, step.root, step.wasHeld) };
    case 'await-followers':
      return awaitFollowers(run, step.prepared).then(() => outcome('replicas'));
    // The command's last check follows these two.
    case 'activate':
      return activateRoot(run, picture.replicas, step, prepared).then(() => outcome('nothing'));
    case 'retire-old-machines':
      return leaveOldMachines(run, step.epoch).then(() => outcome('nothing'));
    case 'find-old-machine':
      return demandOldMachine(run).then(() => outcome('nothing'));
    case 'create-root-after-leak':
      return makeRoot(run, step.machine).then(() => outcome('replicas'));
    case 'activate-after-leak':
      return activateAfterLeak(run, step.epoch, step.root, step.wasActive).then(() => outcome('replicas'));
  }
}

function asWaits(error: unknown): Wait[] {
  if (!(error instanceof PersonMustAct)) throw error;
  return error.findings.filter((found) => found !== REPEAT).map((found) => ({ who: 'you', ...found }));
}
