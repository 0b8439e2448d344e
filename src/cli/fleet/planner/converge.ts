// The one loop of the planner: observe, plan, take the steps. It records no progress, so a killed command loses nothing.
import { trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { factOf, type Finding, PersonMustAct, REPEAT } from '../finding.ts';
import { machinesOf } from '../machines/any-platform.ts';
import { readPolicy } from '../policy/change-policy.ts';
import type { PolicyView, Wait } from '../policy/policy.ts';
import { pollUntil, type Run } from '../run.ts';
import { timeToReadChain } from '../state/demand.ts';
import { observe, type Picture } from '../state/picture.ts';
import { situationOf } from './gather.ts';
import { errorFor } from './holds.ts';
import { keyOf, plan, type Rule } from './plan.ts';
import { isHold, isStep, isWait, type Item } from './situation.ts';
import { take } from './steps.ts';

/** The replicas, and the policy. */
interface Sighting {
  readonly picture: Picture;
  readonly allowed: PolicyView | null;
}

/**
 * Takes every step that these rules allow, and returns the last picture.
 * @param first a picture that the caller has just made
 * @throws PersonMustAct with every wait; Stopped and CommandError for a reason to go no further
 */
export async function converge(run: Run, rules: readonly Rule[], first?: Sighting): Promise<Picture> {
  const platform = machinesOf(run);
  const outcomes = new Map<string, readonly Wait[]>();
  // Before the first root, every KMS that the policy has ever listed counts.
  const sight = async (): Promise<Sighting> => ({
    picture: await observe(run),
    allowed: await readPolicy(run, trustedRoots(run.fleet).length === 0),
  });
  let seen = first ?? (await sight());
  let situation = await situationOf(run, platform, seen.picture, seen.allowed);
  let { prepared } = situation;
  const renew = async (next: Sighting): Promise<void> => {
    seen = next;
    situation = await situationOf(run, platform, seen.picture, seen.allowed, prepared);
  };
  const mayPass = (items: readonly Item[]): boolean => items.some((item) => isHold(item) && item.mayPass === true);
  for (;;) {
    let items = plan(rules, situation, outcomes);
    // A replica needs a moment to follow a change.
    if (mayPass(items))
      items = await pollUntil(
        async () => renew(await sight()).then(() => plan(rules, situation, outcomes)),
        (later) => !mayPass(later),
        () => timeToReadChain(seen.picture),
      );
    const steps = items.filter(isStep);
    if (steps.length === 0) return finish(run, seen.picture, items);
    const changes = new Set<string>();
    for (const step of steps) {
      const outcome = await take(run, platform, seen.picture, step, prepared);
      outcomes.set(keyOf(step), outcome.waits);
      changes.add(outcome.changed);
      seen = { ...seen, picture: outcome.picture ?? seen.picture };
      prepared = outcome.prepared ?? prepared;
    }
    if (changes.has('replicas')) await renew(await sight());
    else if (changes.has('folder')) await renew(seen);
  }
}

async function finish(run: Run, picture: Picture, items: readonly Item[]): Promise<Picture> {
  // The policy's waits come first, since they take longest.
  const waits: Finding[] = items
    .filter(isWait)
    .toSorted((a, b) => Number(factOf(b) === 'step') - Number(factOf(a) === 'step'));
  const hold = items.find(isHold);
  const error = hold && (await errorFor(run, picture, hold));
  if (error !== undefined && !(error instanceof PersonMustAct)) {
    for (const { text } of waits) for (const line of text.split('\n')) run.say(line);
    throw error;
  }
  const findings = [...waits, ...(error?.findings ?? [])];
  if (findings.length === 0) return picture;
  const hasOwnEnding = hold !== undefined && !['differences', 'needs-holders', 'waits'].includes(hold.hold);
  throw new PersonMustAct(...findings, ...(hasOwnEnding ? [] : [REPEAT]));
}
