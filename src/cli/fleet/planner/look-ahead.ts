// The part of the plan that `dstack fleet status` cannot get from the judge, since only the platform shows it.
import { CommandError } from '../../../lib/errors/command-error.js';
import { APPLY, type Finding, finding } from '../finding.js';
import { isReplacingRoot } from '../leak/open-leak.js';
import { machinesOf } from '../machines/any-platform.js';
import type { PolicyView, Wait } from '../policy/policy.js';
import type { Run } from '../run.js';
import type { Picture } from '../state/picture.js';
import { serves } from '../state/replicas.js';
import { situationOf } from './gather.js';
import { keyOf, plan } from './plan.js';
import { RULES } from './rules.js';
import { isStep, isWait } from './situation.js';
import { take } from './steps.js';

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
