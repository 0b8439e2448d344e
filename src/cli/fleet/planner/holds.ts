// Words the planner's reasons for going no further.
import { newestServed } from '../../shared/fleet-folder/roots.ts';
import { shellWord } from '../../shell-word.ts';
import { about, APPLY, type Finding, finding, linesOf, PersonMustAct, Stopped } from '../finding.ts';
import { folderOfBackup, lastBackup } from '../folder/backups.ts';
import { movedNotes } from '../judge/applications.ts';
import { judge } from '../judge/judge.ts';
import { outdatedFindings } from '../judge/machines.ts';
import { askForEmptyDisk, askForOtherMachines, askToActivateAfterLeak, reportLostRoot } from '../leak/leak-advice.ts';
import { isReplacingRoot } from '../leak/open-leak.ts';
import { noLongerAllowed } from '../machines/allowance.ts';
import { ADOPT } from '../machines/first-root.ts';
import { noSourceAmong } from '../machines/handover.ts';
import { changedUrlAdvice, measurementsOf } from '../machines/machines.ts';
import { isOnChain } from '../policy/by-hand.ts';
import { askForActivation, reportStranded, risksOf } from '../rotation/rotation-advice.ts';
import { refused, type Run } from '../run.ts';
import { demand, notWhole, stopFor, WORKING_FLEET_FACTS } from '../state/demand.ts';
import type { Picture } from '../state/picture.ts';
import { lacksKeys, onboardUrl } from '../state/replicas.ts';
import type { Hold, RootHold } from './situation.ts';

/** Returns the error with which the command ends. A PersonMustAct gets the plan's waits too. */
export async function errorFor(run: Run, picture: Picture, reason: Hold): Promise<Error> {
  const { fleet } = run;
  const forYou = (...found: Parameters<typeof finding>): Error => new PersonMustAct(finding(...found));
  switch (reason.hold) {
    case 'second-root':
      return refused(
        `no second root is made, since the policy or the machines show that a KMS exists. ${ADOPT}.`,
        `If the policy only lists the machine of an earlier attempt that made no root keys, have the host delete that VM, and remove its measurement with \`dstack ${isOnChain(fleet) ? 'chain revoke' : 'policy revoke-kms'}\`.`,
      );
    case 'unreadable-policy':
      return refused(
        'no root is made, since the policy has a mistake and so does not show whether a KMS exists. Correct the policy, and repeat this command:',
        ...(picture.store?.problems ?? []).map((problem) => `${fleet.policy}: ${problem}`),
      );
    case 'has-application':
      return refused(
        `no root is made, since the policy has an application, to which a second root would give other keys. ${ADOPT}.`,
        'If there never was a root, take the applications out of the policy, and allow them once this command has made one.',
      );
    case 'no-replica':
      return forYou('TOO_FEW_REPLICAS', '', `Add a [[replica]] to ${fleet.path}.`);
    case 'unverified-root': {
      // No root is adopted while a leaked one is being replaced.
      const orAdopt = isReplacingRoot(picture.leak)
        ? ''
        : `, or name that root's verified certificate in root_ca in ${fleet.path}`;
      return refused(
        `root epoch ${reason.epoch} of the policy was not verified here: use the newest copy of this folder${orAdopt}`,
      );
    }
    case 'no-longer-allowed':
      return noLongerAllowed(fleet, reason.machine);
    case 'faults':
      return stopFor(picture, reason.findings);
    case 'unanswered':
      return new Stopped('UNAVAILABLE', reason.findings);
    case 'differences':
      return new PersonMustAct(...reason.findings);
    case 'no-source':
      return noSourceAmong(picture, [...picture.replicas, ...picture.leaving]);
    case 'needs-holders':
      return new PersonMustAct(...askHolders(picture));
    case 'one-copy':
      return forYou(
        'NO_BACKUP',
        '',
        `Waiting for you: no version is allowed while the root has no second copy. Start the replicas, or add holders or a replica to ${fleet.path}. Then run \`${APPLY}\`, and repeat this command.`,
        APPLY,
      );
    case 'set-up-open':
      return forYou(
        'NEXT_COMMAND',
        '',
        `Waiting for you: the first version follows the set-up of every replica. Run \`${APPLY}\`, and repeat this command.`,
        APPLY,
      );
    case 'too-few-to-retire':
      return tooFewToRetire(picture);
    case 'outdated':
      return askToReplace(run, picture);
    default:
      return errorForRoot(run, picture, reason);
  }
}

function errorForRoot({ fleet, say }: Run, picture: Picture, reason: RootHold): Error {
  switch (reason.hold) {
    case 'waits':
      return new PersonMustAct();
    case 'not-whole':
      return notWhole(picture);
    case 'not-retired':
      return new Stopped('REFUSED', reason.findings, 'no keys are rotated while a machine waits to be retired:');
    case 'follows-leak':
      return refused(
        `root epoch ${reason.epoch} follows a leak, and a planned rotation would keep applications on the leaked root. Follow docs/guides/after-a-leak.md instead`,
      );
    case 'stranded':
      return reportStranded(fleet, reason.prepared, reason.activate);
    case 'not-requested':
      for (const line of linesOf(movedNotes(reason.prepared.picture))) say(line);
      return new PersonMustAct(...risksOf(reason.prepared), askForActivation(reason.prepared));
    case 'changed-settings':
      return askForOtherMachines(fleet, reason.keys);
    case 'no-maker':
      return refused('no replica is left to make the new root. Name fewer with --without');
    case 'spoiled-disk':
      return askForEmptyDisk(reason.machine);
    case 'root-lost':
      return reportLostRoot(fleet, reason.epoch);
    case 'not-requested-after-leak':
      return askToActivateAfterLeak(fleet, reason.epoch, reason.root);
  }
}

function askHolders(picture: Picture): Finding[] {
  const { fleet, replicas, roots } = picture;
  const lost = judge(picture).filter(({ code }) => code === 'KEYS_LOST');
  const target = replicas.filter(lacksKeys).find(({ name }) => name === lost[0]?.subject);
  const [measurement, second] = target === undefined ? [] : measurementsOf(target);
  // Only the host knows which of two measurements a machine has.
  if (target === undefined || second !== undefined) return lost;
  const backup = lastBackup(fleet);
  const options = [
    `--backup backup.json --identity <their key> --measurement ${measurement}`,
    `--expected-root ${roots[Math.max(0, newestServed(fleet))]?.k256_pubkey}`,
    ...(target.zone === undefined ? [] : [`--gcp-project ${fleet.gcp?.number}`]),
  ];
  const text = [
    `Waiting for ${fleet.config.backup?.threshold ?? 'the'} holders: each runs this with their copy of ${backup === null ? 'the newest backup' : shellWord(folderOfBackup(backup))}:`,
    `  dstack kms restore ${onboardUrl(target).host} ${options.join(' ')}`,
  ];
  return [...lost, finding('NOTE', '', text)];
}

function tooFewToRetire(picture: Picture): Stopped {
  const { fleet, replicas, machines } = picture;
  const leaving = machines.find(({ name }) => !fleet.replicas.some((one) => one.name === name));
  const findings = [
    ...(replicas.length < 2 ? [finding('TOO_FEW_REPLICAS', '', `Add replicas to ${fleet.path}.`)] : []),
    ...about(judge(picture), 'reach', 'policy', 'roots', 'health'),
  ];
  return new Stopped(
    'REFUSED',
    findings,
    `${leaving?.name} is not retired until two other replicas are ready and hold every root:`,
  );
}

/** Asks first for the successors of the outdated machines, and then, once those work, for their removal. */
async function askToReplace(run: Run, { fleet, outdated, machines }: Picture): Promise<PersonMustAct> {
  const findings = [...outdatedFindings(fleet, outdated)];
  // An adopted machine with another url must be adopted again instead.
  const toAdoptAgain = findings.flatMap((found) => {
    const machine = machines.find(({ name }) => name === found.subject);
    const text = machine && changedUrlAdvice(machine, outdated.get(machine.name) ?? []);
    return text ? [{ ...found, text }] : [];
  });
  if (toAdoptAgain.length > 0) return new PersonMustAct(...toAdoptAgain);
  if (findings[0]?.code === 'OUTDATED')
    return new PersonMustAct(
      ...findings,
      finding('NOTE', '', `Add new replicas to ${fleet.path}, and run \`${APPLY}\`.`),
    );
  const withoutOutdated = { ...run, without: [...run.without, ...outdated.keys()] };
  const { replicas } = await demand(withoutOutdated, WORKING_FLEET_FACTS, 'the new replicas cannot take over yet:');
  const addresses = `Give all applications the addresses ${replicas.map(({ url }) => url).join(', ')}. Then remove`;
  const advice = `${fleet.gcp === null ? addresses : 'Remove'} the old replicas from ${fleet.path}, and run \`${APPLY}\`.`;
  return new PersonMustAct(...findings, finding('NOTE', '', advice));
}
