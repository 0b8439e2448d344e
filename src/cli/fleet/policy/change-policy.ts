// Reads and changes the policy of a fleet, whichever kind it has, and waits until the replicas follow a change.
import { hasDatabase } from '../../shared/fleet-file/fleet-file.ts';
import { type Finding, finding, PersonMustAct, REPEAT } from '../finding.ts';
import { recordAppEdits } from '../apps/requests.ts';
import { markListed, readMachines } from '../folder/machines.ts';
import { mergeAdvice, servingAdvice } from '../judge/policy-in-force.ts';
import { pollUntil, type Run } from '../run.ts';
import { demandPolicyInForce } from '../state/demand.ts';
import { instructions } from './by-hand.ts';
import { chainPolicy } from './chain.ts';
import { type Change, inWords, withValues } from './change.ts';
import type { Policy, PolicyView, Wait } from './policy.ts';
import { storePolicy } from './store.ts';

/** null under a third party's policy service, which the commands can neither read nor change. */
function policyFor(run: Run): Policy | null {
  const { policy, config } = run.fleet;
  if (policy !== null) return storePolicy(run, policy);
  return config.authApi.type === 'chain' ? chainPolicy(run, config.authApi) : null;
}

/** Returns null if the commands cannot read the policy. @param whole true to search a contract's events */
export async function readPolicy(run: Run, whole = false): Promise<PolicyView | null> {
  return (await policyFor(run)?.read(whole)) ?? null;
}

export async function findApp(run: Run, name: string): Promise<string | null> {
  return (await policyFor(run)?.findApp(name)) ?? null;
}

/** Takes the next step towards a change, and records the edits that the policy has. Returns null once it has all. */
export async function proposeChange(run: Run, change: Change): Promise<Wait | null> {
  const { fleet } = run;
  const { wait, done, created } = (await policyFor(run)?.propose(change)) ?? {
    wait: null,
    done: change.edits,
    created: new Map(),
  };
  for (const edit of done) {
    if (edit.kind !== 'allow-kms' && edit.kind !== 'allow-device') continue;
    const machine = readMachines(fleet).find(({ name }) => name === edit.name);
    if (machine !== undefined) await markListed(machine, edit.device);
  }
  await recordAppEdits(fleet, done, created);
  return wait;
}

/**
 * Proposes a change, and returns once the policy has it.
 * @param behind names the replicas that do not follow the change yet, to wait for those too
 * @throws PersonMustAct while the change waits, or a replica does not follow it
 */
export async function changePolicy(run: Run, change: Change, behind?: () => Promise<readonly string[]>): Promise<void> {
  const wait = await proposeChange(run, change);
  if (wait !== null) throw new PersonMustAct(wait, REPEAT);
  const names = behind === undefined ? [] : await pollUntil(behind, (found) => found.length === 0);
  if (names.length === 0) return;
  const text = `The change is not in force yet on ${names.join(', ')}. Repeat this command when it is.`;
  throw new PersonMustAct(await askForPolicyChange(run, change, text));
}

/**
 * Returns the finding that tells a person what to do about a change that is not in force: make it, or check how the
 * replicas reach the policy.
 * @param moreLines further lines of the message
 * @throws what `demandPolicyInForce` throws
 */
export async function askForPolicyChange(run: Run, change: Change, ...moreLines: readonly string[]): Promise<Finding> {
  const { fleet } = run;
  const { code, subject, edits } = change;
  const place = fleet.policy;
  if (place === null) {
    const check = `Check that the replicas reach the chain's endpoints, and that nobody has taken this change back: ${inWords(edits)}.`;
    return finding(code, subject, [(await readPolicy(run)) === null ? instructions(change) : check, ...moreLines]);
  }
  const { isCompared } = await demandPolicyInForce(run);
  const check = `The ${hasDatabase(fleet) ? 'database' : 'file'} has this change: ${withValues(edits)}. Check that the policy service runs, and reads ${place}.`;
  if (hasDatabase(fleet) || isCompared) return finding('POLICY_SILENT', place, [check, ...moreLines]);
  const merge = `If the service reads another file, first fetch that, since no replica shows it and ${place} was not compared with it. ${mergeAdvice(place)}`;
  return finding('POLICY_DIFFERS', place, [check, merge, servingAdvice(place), ...moreLines]);
}
