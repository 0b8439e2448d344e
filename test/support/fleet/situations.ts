// Situations for the planner, and the steps that it takes in them.
import { type Code, finding } from '../../../src/cli/fleet/finding.ts';
import { keyOf, plan, type Rule } from '../../../src/cli/fleet/planner/plan.ts';
import { RULES } from '../../../src/cli/fleet/planner/rules.ts';
import { type Described, isHold, isStep, type Situation, type Step } from '../../../src/cli/fleet/planner/situation.ts';
import type { Edit } from '../../../src/cli/fleet/policy/change.ts';
import type { PolicyView, Wait } from '../../../src/cli/fleet/policy/policy.ts';
import { type Replica, serves } from '../../../src/cli/fleet/state/replicas.ts';
import type { ReplicaEntry } from '../../../src/cli/shared/fleet-file/entries.ts';
import { lost, replica, rootOf } from './pictures.ts';

export const serving = (name: string): Replica => replica(name, { isAdopted: false, measurement: name });
export const waiting = (name: string, pin: string | null = '00'): Replica => ({
  ...lost(name, pin),
  measurement: name,
});
export const [A, B] = [serving('a'), serving('b')];
export const entryOf = (name: string): ReplicaEntry => ({ name, url: '', admin: '', isAdopted: false, shape: {} });
export const waitOf = (code: Code, subject = ''): Wait => ({ ...finding(code, subject, ''), who: 'signers' });
const FACTS = { osImage: null, device: null, firstPlatforms: null };
export const VERSION = { kind: 'allow-version', name: 'web', composeHash: 'ab' } as Edit;

export const policyOf = (measurements: readonly string[], keys = ['00']): PolicyView => ({
  roots: { current: 0, keys },
  kmss: measurements.map((measurement) => ({ measurement, isInForce: true })),
  changes: [],
  versions: new Map(),
  osImages: [],
  kmsDevices: [],
  foreignOperations: [],
  hasApplications: false,
  doubts: [],
  isComplete: true,
  canStay: false,
});

/** @param fresh the names of the machines that the policy has not had yet */
export function situationOf(
  replicas: readonly Replica[],
  more: Partial<Situation> = {},
  fresh: string[] = [],
): Situation {
  const described = replicas.map((one): Described => {
    const [measurements, wasAllowed] = [one.measurement === null ? [] : [one.measurement], !fresh.includes(one.name)];
    const isDue = !wasAllowed && measurements.length > 0;
    const edits: Edit[] = isDue ? [{ kind: 'allow-kms', name: one.name, measurements, ...FACTS }] : [];
    return { replica: one, measurements, wasAllowed, edits };
  });
  return {
    entries: replicas.map(({ name }) => entryOf(name)),
    hasAdoptedEntry: false,
    without: [],
    changedKeys: [],
    differing: [],
    discarded: [],
    unanswered: [],
    leakMarks: [],
    machines: replicas,
    described,
    replicas,
    sources: replicas,
    unlisted: [],
    retired: [],
    presence: new Map(),
    findings: [],
    differences: [],
    roots: [rootOf(0)],
    firstSafeEpoch: 0,
    newestServed: 0,
    prepared: null,
    readyWithAllRoots: replicas.filter(serves),
    hasTwoCopies: true,
    canBackUp: true,
    isBackupUnknown: false,
    allowed: policyOf(described.flatMap((one) => (one.wasAllowed ? one.measurements : []))),
    hasOpenChange: false,
    creations: [],
    allowances: [],
    hasHadVersion: false,
    ...more,
  };
}

const CHECKS = ['prepare', 'check-folder', 'check-lockouts', 'identify', 'check-names', 'confirm'];

function inWords(step: Step): string {
  if (step.step === 'change')
    return step.change.edits.map((edit) => `${edit.kind} ${Reflect.get(edit, 'name') ?? ''}`.trim()).join(', ');
  const [kind, to, states] = JSON.parse(keyOf(step)) as [string, string, string[][]];
  return [kind, ...states.map(([name]) => name), to].join(' ').trim();
}

/**
 * Plans until no step is left, in a situation that no step changes. Returns the steps but for the checks, and the hold.
 * @param waits by the words of a step, the wait with which it ends
 */
export function stepsIn(situation: Situation, waits: Record<string, Wait> = {}, rules: readonly Rule[] = RULES.apply) {
  const [outcomes, taken] = [new Map<string, Wait[]>(), new Array<string>()];
  for (;;) {
    const items = plan(rules, situation, outcomes);
    const steps = items.filter(isStep);
    if (steps.length === 0) return [...taken, ...items.filter(isHold).map(({ hold }) => `hold: ${hold}`)];
    for (const step of steps) {
      const wait = waits[inWords(step)];
      outcomes.set(keyOf(step), wait === undefined ? [] : [wait]);
      if (!CHECKS.includes(step.step)) taken.push(inWords(step));
    }
  }
}
