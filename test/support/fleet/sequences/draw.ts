// Draws the sequence of a seed. It depends on no other seed, so a long run can be split and resumed.
import { drawFrom } from '../draws.ts';
import type { Sequence } from './stage.ts';
import type { Step } from './steps.ts';

export const [MINUTE, DAY] = [60, 86_400];

export function sequenceOf(seed: number): Sequence {
  const pick = drawFrom(seed);
  const isTeam = seed % 4 === 2;
  const kind = {
    origin: pick('described', 'described', 'adopted'),
    policy: isTeam ? pick('shared', 'database') : pick('served', 'copy', 'foreign'),
    replicas: pick(1, 2, 2, 2, 3),
  };
  const which = (): number => pick(0, 1, 2);
  const oneOrAll = () => pick<number | 'all'>(which(), 'all');
  const sides = () => pick('url', 'admin', 'both');

  // No replica's clock is wrong by the same time as the workstation's, which nothing could notice.
  const incident = (): Step[] => [
    pick<Step>(
      ['misdirect', which(), sides()],
      ['misdirect', which(), sides()],
      ['lose', which(), pick('power', 'disk', 'machine')],
      ['lose', oneOrAll(), pick('power', 'disk', 'disk', 'machine')],
      ['shiftClock', which(), pick(2 * DAY, 20 * MINUTE, -20 * MINUTE)],
      ['shiftOwnClock', pick(3 * DAY, -60 * MINUTE)],
      ['revokeAtService'],
      pick<Step>(['stopPolicy'], isTeam ? ['deploy'] : ['editByHand'], ['postdateBackup']),
      ...(kind.policy === 'copy' ? [['staleCopy', pick('last', 'first')] as const, ['revokeAtService'] as const] : []),
    ),
  ];
  const perhaps = (steps: Step[]): Step[] => pick(steps, [], []);
  const oldCopy = (): Step[] => perhaps([['serveOldCopy', oneOrAll(), pick('both', sides())]]);

  const rotation = (): Step[] => [['prepareRoot'], ...perhaps(incident()), ['activateRoot'], ...oldCopy()];
  const rootLeak = (): Step[] => [
    ['leakRoot'],
    ...pick<Step[]>([], [['allowNewVersions']], incident()),
    ['activateAfterLeak'],
    ...perhaps(incident()),
    ['revokeAfterLeak'],
    ...oldCopy(),
  ];
  const appLeak = (): Step[] => [['leakApp', pick('next number', 'same number')]];
  // Under a policy that fleet.toml does not name, nothing is rotated.
  const canRotate = kind.policy !== 'foreign';
  const routine = (): Step[] => [
    pick<Step>(
      ['status'],
      ['apply'],
      ['backup'],
      ['backup'],
      ['addReplica'],
      ['retire', which()],
      canRotate ? ['rotateApp'] : ['apply'],
    ),
  ];
  const procedure = (): Step[] => (canRotate ? pick(rotation, rootLeak, appLeak)() : routine());

  // A restore comes right before a command, since nothing can notice it once all its witnesses are lost.
  const restore = (): Step[] => [['restorePolicy', pick('all see', 'one misses')], ...perhaps([['deploy']])];
  const colleague = (): Step[] => [['actAsColleague', pick('apply', 'rotate')]];
  if (isTeam) {
    const steps = pick<() => Step[]>(
      () => [...restore(), ...pick(routine, procedure)(), ...incident()],
      () => [['prepareRoot'], ...restore(), ['activateRoot']],
      () => [['shareFolder'], ...pick<Step[]>([['addReplica']], [['upgrade']], rootLeak()), ...colleague()],
      () => [...pick(rootLeak, appLeak)(), ['repeatFirstDeploy'], ...restore()],
      () => [...incident(), ['deployDuring', pick('apply', 'backup')], ...procedure()],
    )();
    return { kind, steps };
  }

  const steps = pick<() => Step[]>(
    () => [...incident(), ...routine(), ...incident(), ...routine()],
    () => [...incident(), ...incident(), ...routine()],
    () => [...incident(), ...procedure(), ...perhaps(routine())],
    () => [...incident(), ...procedure(), ...incident()],
    () => [['upgrade'], ...perhaps(incident()), ...procedure()],
    () => [...incident(), ['upgrade'], ...perhaps(incident())],
    () => (canRotate ? [...appLeak(), ...perhaps(incident()), ...appLeak()] : incident()),
    () =>
      !canRotate
        ? incident()
        : pick<() => Step[]>(
            () => [...rotation(), ...pick<Step[]>([], [['moveApplications']]), ...rotation()],
            () => [...rootLeak(), ...rootLeak()],
            () => [['prepareRoot'], ...perhaps(incident()), ...rootLeak()],
          )(),
  )();
  return { kind, steps };
}
