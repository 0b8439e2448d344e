// The planned rotation of the root. `dstack fleet rotate` prepares the next root, and a later call with --activate
// makes it current. The planner decides the steps.
import { currentCaFile } from '../../shared/fleet-folder/paths.ts';
import { deploymentsUnder } from '../apps/allow.ts';
import { ensureBackup } from '../backup/backup.ts';
import { about, linesOf } from '../finding.ts';
import { judge } from '../judge/judge.ts';
import { converge } from '../planner/converge.ts';
import { ROOT_RULES } from '../planner/root-rules.ts';
import { readPolicy } from '../policy/change-policy.ts';
import { refused, type Run } from '../run.ts';
import { demandWorkingFleet, everyReplica, wholeFleetIn } from '../state/demand.ts';
import { observe, withDetails } from '../state/picture.ts';
import { type Administered, stateOfRoot } from '../state/replicas.ts';
import { EARLIER_KEYS } from './rotation-advice.ts';
import { writeTokenKeys } from './token-keys.ts';

/**
 * Prepares the next root, and activates it if `activate` is true. With `activate` it creates no root, so that a
 * repeated command begins no second rotation.
 */
export async function rotateRoot(run: Run, activate: boolean): Promise<readonly string[]> {
  run.say(EARLIER_KEYS);
  const picture = await converge(run, ROOT_RULES.beforeRotation);
  const [replicas, allowed] = [wholeFleetIn(picture), await readPolicy(run)];
  const current = currentRootEpoch(allowed?.roots?.current ?? 0, replicas);
  const epoch = current + 1;
  const holding = replicas.filter((one) => stateOfRoot(one, epoch) === 'registered');
  const isPrepared = holding.length > 0 || picture.roots.length > epoch;
  if (activate && !isPrepared) {
    if (current === 0) throw refused('no root is prepared: run `dstack fleet rotate` first');
    await converge(run, ROOT_RULES.finishActivation(current), { picture, allowed });
    return [...(await closingLines(run, current)), 'No later root is prepared.'];
  }
  const request = { epoch, activate, isPrepared, wasHeld: holding.length === replicas.length };
  await converge(run, ROOT_RULES.rotate(request), { picture, allowed });
  return closingLines(run, epoch);
}

/** The policy counts too, since a killed command may have made an edit that no replica follows yet. */
function currentRootEpoch(inPolicy: number, replicas: readonly Administered[]): number {
  const followed = replicas.map(({ port }) => port.roots.findIndex(({ state }) => state === 'current'));
  return Math.max(inPolicy, ...followed, ...replicas.map(({ rootEpoch }) => rootEpoch));
}

/** Checks the fleet after an activation, and backs it up. */
async function closingLines(run: Run, epoch: number): Promise<readonly string[]> {
  const picture = await demandWorkingFleet(run);
  const tokenKeys = await writeTokenKeys(run, wholeFleetIn(picture)[0]);
  const backupAdvice = await ensureBackup(run);
  const findings = judge(await withDetails(await observe(run)));
  const lines = [
    `${everyReplica(picture)} serves root epoch ${epoch}. Its certificate is ${currentCaFile(run.fleet)}.`,
    backupAdvice,
    ...linesOf(about(findings, 'applications', 'unchecked', 'note')),
    ...deploymentsUnder(run, epoch),
  ];
  if (tokenKeys?.keys.some(({ state }) => state === 'retired'))
    lines.push(`Repeat this command after one token lifetime, to drop the retired key from ${tokenKeys.folder}.`);
  return lines;
}
