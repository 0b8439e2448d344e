// The requests for a new root that `dstack fleet apply` continues. It goes on with an activation only if a change has it already.
import { recordsOf } from '../shared/fleet-folder/records.ts';
import { trustedRoots } from '../shared/fleet-folder/roots.ts';
import { readChanges } from './folder/changes.ts';
import { rotateAfterLeak } from './leak/rotate-leaked.ts';
import { isOnChain } from './policy/by-hand.ts';
import { isOpen } from './policy/chain-fates.ts';
import { demandCheckablePolicy } from './rotation/checkable-policy.ts';
import { rotateRoot } from './rotation/rotate-root.ts';
import type { Run } from './run.ts';

type Continuation = () => Promise<readonly string[]>;

/** The steps that replace a leaked root do all that `apply` does. */
export async function continueReplacement(run: Run): Promise<readonly string[]> {
  const { fleet } = run;
  await demandCheckablePolicy(run);
  const root = trustedRoots(fleet)[recordsOf(fleet).leak?.rootEpoch ?? 0]?.k256_pubkey;
  const isRequested = readChanges(fleet)
    .filter(isOpen)
    .some(({ edits }) => edits.some((edit) => edit.kind === 'activate-root' && edit.root.k256Pubkey === root));
  return rotateAfterLeak(run, isRequested);
}

/** Returns what is left to do once the fleet matches its file, or null. Call it before any change is looked up. */
export function openRootRequest(run: Run): Continuation | null {
  const { fleet } = run;
  // In a store, the steps after a leak end with a request of their own, which is --revoke.
  if (recordsOf(fleet).leak !== null) return isOnChain(fleet) ? () => rotateAfterLeak(run, true) : null;
  const open = readChanges(fleet).filter((change) => isOpen(change) && change.subject !== '0');
  if (open.some(({ code }) => code === 'ACTIVATE_ROOT')) return () => rotateRoot(run, true);
  return open.some(({ code }) => code === 'REGISTER_ROOT') ? () => rotateRoot(run, false) : null;
}
