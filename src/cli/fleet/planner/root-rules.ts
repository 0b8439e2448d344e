// The rules for a new root: a planned rotation, and the steps after a leak.
import { about } from '../finding.ts';
import { lackingRoots } from '../machines/handover.ts';
import { unreachable } from '../state/demand.ts';
import { answersOnAdminPort, lacksRegistration, serves } from '../state/replicas.ts';
import type { Rule } from './plan.ts';
import { closeWindows, COPIES, fetch, MACHINES, usableMachines } from './rules.ts';
import type { Item, Situation } from './situation.ts';

/** A planned rotation, as its command has found it. */
export interface Rotation {
  readonly epoch: number;
  readonly activate: boolean;
  /** True if the folder or a replica has the root already. */
  readonly isPrepared: boolean;
  /** True if every replica has. */
  readonly wasHeld: boolean;
}

/** The rules after this one need the results of all before it. */
const settled: Rule = (_situation, waits) => (waits.length > 0 ? [{ hold: 'waits' }] : []);

function* everyReplicaAnswers({ findings, replicas }: Situation): Iterable<Item> {
  if (unreachable(findings).length > 0 || !replicas.some(answersOnAdminPort)) yield { hold: 'not-whole' };
}

/** A machine that is leaving would not get the new root. */
function* nothingLeaves({ findings, without }: Situation): Iterable<Item> {
  const leaving = findings.filter(({ code, subject }) => code === 'NOT_RETIRED' && !without.includes(subject));
  if (leaving.length > 0) yield { hold: 'not-retired', findings: leaving };
}

function* registerFirstRoot({ roots: [root], replicas }: Situation): Iterable<Item> {
  if (root !== undefined && replicas.filter(answersOnAdminPort).some(lacksRegistration))
    yield { step: 'register-first-root', root };
}

const BEFORE_ROTATION: readonly Rule[] = [everyReplicaAnswers, nothingLeaves, registerFirstRoot];

/** A replica shows a root as leaked if it holds a later one that was made after that leak. */
function* create({ replicas }: Situation, { epoch }: Rotation): Iterable<Item> {
  const followsLeak = replicas.filter(answersOnAdminPort).some(({ port }) => port.roots[epoch - 1]?.leaked);
  yield followsLeak ? { hold: 'follows-leak', epoch } : { step: 'create-root', epoch };
}

/** Gives an item about the root of this epoch, which the folder must have verified. */
const withRoot =
  (epoch: number, itemFor: (root: Situation['roots'][number]) => Item): Rule =>
  ({ roots: { [epoch]: root } }) => [root === undefined ? { hold: 'unverified-root', epoch } : itemFor(root)];

function* requested({ prepared, allowed }: Situation, { activate }: Rotation): Iterable<Item> {
  if (prepared === null) return;
  if (prepared.stranded.length > 0 && allowed?.canStay !== false) yield { hold: 'stranded', prepared, activate };
  else yield activate ? { step: 'await-followers', prepared } : { hold: 'not-requested', prepared };
}

/** A replica that lacks the current root gives no keys. */
function* heldEverywhere({ replicas, findings }: Situation): Iterable<Item> {
  if (lackingRoots(replicas, replicas).length > 0) yield { hold: 'faults', findings: about(findings, 'roots') };
}

const activation = (epoch: number): Rule[] => [
  heldEverywhere,
  withRoot(epoch, (root) => ({ step: 'activate', epoch, root })),
];

function rotate(request: Rotation): Rule[] {
  const { epoch, isPrepared, wasHeld } = request;
  return [
    ...BEFORE_ROTATION,
    ({ differing }) => (isPrepared || differing.length === 0 ? [] : [{ hold: 'outdated' }]),
    () => (isPrepared ? [] : [{ step: 'confirm' }]),
    (situation) => create(situation, request),
    withRoot(epoch, (root) => ({ step: 'register-root', epoch, root })),
    closeWindows,
    fetch,
    withRoot(epoch, (root) => ({ step: 'secure-root', epoch, root, wasHeld })),
    (situation) => requested(situation, request),
    ...activation(epoch),
  ];
}

const isActive = ({ newestServed, allowed }: Situation, epoch: number): boolean =>
  newestServed >= epoch || allowed?.roots?.current === epoch;

/** The new machines cannot be replaced in the usual way, since that would take them the leaked root. */
const sameSettings: Rule = ({ changedKeys: keys }) => (keys.length > 0 ? [{ hold: 'changed-settings', keys }] : []);

/** Before the new machines are added to the policy, an old machine must show which policy is in force. */
function* oldMachine({ roots, described, without }: Situation, epoch: number): Iterable<Item> {
  if (roots.length <= epoch && described.length === 0 && without.length === 0) yield { step: 'find-old-machine' };
}

/** Only the first of the new machines gets keys from an old one, and it makes the new root in the same call. */
function* createAfterLeak(situation: Situation, epoch: number): Iterable<Item> {
  const { replicas, roots } = situation;
  const [[machine], serving] = [replicas, replicas.find(serves)];
  if (serving !== undefined) {
    if (roots[epoch] === undefined) yield { hold: 'spoiled-disk', machine: serving };
  } else if (isActive(situation, epoch)) yield { hold: 'root-lost', epoch };
  else yield machine === undefined ? { hold: 'no-maker' } : { step: 'create-root-after-leak', machine };
}

function replaceRoot(epoch: number, activate: boolean): Rule[] {
  const activateAfterLeak: Rule = (situation, waits) => {
    const wasActive = isActive(situation, epoch);
    return withRoot(epoch, (root) =>
      activate || wasActive
        ? { step: 'activate-after-leak', epoch, root, wasActive }
        : { hold: 'not-requested-after-leak', epoch, root },
    )(situation, waits);
  };
  return [
    sameSettings,
    (situation) => oldMachine(situation, epoch),
    ...MACHINES,
    usableMachines,
    settled,
    (situation) => createAfterLeak(situation, epoch),
    activateAfterLeak,
    ...COPIES,
    settled,
    () => [{ step: 'retire-old-machines', epoch }],
  ];
}

export const ROOT_RULES = {
  beforeRotation: BEFORE_ROTATION,
  rotate,
  finishActivation: (epoch: number): Rule[] => [...BEFORE_ROTATION, closeWindows, fetch, ...activation(epoch)],
  replaceRoot,
} as const;
