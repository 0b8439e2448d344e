// The part of the plan that `dstack fleet status` cannot get from the judge, since only the platform shows it.
import { CommandError } from '../../../lib/errors/command-error.ts';
import { APPLY, type Finding, finding } from '../finding.ts';
import { isReplacingRoot } from '../leak/open-leak.ts';
import { machinesOf } from '../machines/any-platform.ts';
import type { PolicyView, Wait } from '../policy/policy.ts';
import type { Run } from '../run.ts';
import type { Picture } from '../state/picture.ts';
import { serves } from '../state/replicas.ts';
import { situationOf } from './gather.ts';
import { keyOf, plan } from './plan.ts';
import { RULES } from './rules.ts';
import { isStep, isWait } from './situation.ts';
import { take } from './steps.ts';

export async function platformFindings(run: Run, picture: Picture, allowed: PolicyView | null): Promise<Finding[]> {
  // The new machines stay closed, and the names stay with the old ones, until the command for the leak says otherwise.
  if (isReplacingRoot(picture.leak)) return [];
  const platform = machinesOf(run);
  try {
    const situation = await situationOf(run, platform, picture, allowed);
    const outcomes = new Map<string, readonly Wait[]>();
    const items = () => plan(RULES.status, situation, outcomes);
    for (let step = items().find(isStep); step !== undefined; step = items().find(isStep))
      outcomes.set(keyOf(step), (await take(run, platform, picture, step)).waits);
    const closed = picture.replicas.filter(serves).filter(({ name }) => situation.presence.get(name) === 'closed');
    return [
      ...situation.unanswered,
      ...closed.map(({ name }) =>
        finding('NOT_OPEN', name, `${name}: the firewall keeps applications out. Run \`${APPLY}\``, APPLY),
      ),
      ...items().filter(isWait),
    ];
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    return [
      finding('NOT_CHECKED', '', `The firewall, the names and the retired machines were not checked: ${error.message}`),
    ];
  }
}
