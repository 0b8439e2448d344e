// Decides the next steps. This is pure: docs/design/fleet.md has the table of needs that the rules follow.
import { isHold, isStep, type Item, type Situation, type Step } from './situation.ts';
import type { Wait } from '../policy/policy.ts';

/** Gives the steps of one kind whose needs are met. @param waits those of the rules before it */
export type Rule = (situation: Situation, waits: readonly Wait[]) => Iterable<Item>;

/** The waits of each step that this command has taken, by its key. */
export type Outcomes = ReadonlyMap<string, readonly Wait[]>;

/** Two steps with one key do the same. */
export function keyOf(step: Step): string {
  if (step.step === 'change') return JSON.stringify(step.change);
  const subjects =
    'machine' in step
      ? [step.machine]
      : 'entry' in step
        ? [step.entry]
        : 'entries' in step
          ? step.entries
          : 'machines' in step
            ? step.machines
            : [];
  const states = subjects.map((one) => [one.name, 'state' in one ? one.state : '']);
  return JSON.stringify([step.step, 'to' in step ? step.to : '', states]);
}

/**
 * Returns every wait, up to the first rule that has a step to take or a reason to hold. A wait stops only the rules
 * that need what it waits for, so that one delay serves all edits.
 */
export function plan(rules: readonly Rule[], situation: Situation, outcomes: Outcomes): Item[] {
  const waits: Wait[] = [];
  for (const rule of rules) {
    const items = [...rule(situation, waits)].flatMap(
      (item): readonly Item[] => (isStep(item) && outcomes.get(keyOf(item))) || [item],
    );
    if (items.some((item) => isStep(item) || isHold(item))) return [...waits, ...items];
    waits.push(...(items as Wait[]));
  }
  return waits;
}
