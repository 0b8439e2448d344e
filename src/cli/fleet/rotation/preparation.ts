// The activation of a root needs two facts of its preparation: which applications were moved meanwhile, and for how
// long the replicas have published its CA.
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import { pastOfApp, readPast } from '../../policy/past.ts';
import { knownAppEpochs } from '../state/app-epochs.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { type Preparation, recordsOf, saveAppEpochs } from '../../shared/fleet-folder/records.ts';
import type { Root } from '../../shared/fleet-folder/roots.ts';
import type { Administered } from '../state/replicas.ts';

function preparationOf(fleet: FleetFile, { k256_pubkey: root }: Root): Preparation {
  const { preparation } = recordsOf(fleet);
  return preparation?.root === root ? preparation : { root, stayed: [] };
}

const savePreparation = (fleet: FleetFile, preparation: Preparation): Promise<void> =>
  saveAppEpochs(fleet, knownAppEpochs(fleet), preparation);

/** The ids of the applications that have a stay in this policy, or of those that lack one. */
function appsIn(policy: PolicyParts | null, hasStay: boolean): string[] {
  const entries = [...(policy?.apps ?? [])];
  const matching = entries.filter(([, app]) => typeof app === 'object' && (app.rootEpoch !== undefined) === hasStay);
  return matching.map(([appId]) => appId);
}

/** The applications whose stay was ended after this root was registered. Their owners want the root at its activation. */
export async function movedApps(
  fleet: FleetFile,
  policy: PolicyParts | null,
  epoch: number,
  root: Root,
): Promise<string[]> {
  const isRegistered = policy?.general?.rootEpochs[epoch]?.k256Pubkey === root.k256_pubkey;
  const withoutStay = isRegistered ? appsIn(policy, false) : [];
  if (withoutStay.length === 0) return [];
  const past = await readPast(fleet.policy);
  if (past !== null) return withoutStay.filter((appId) => pastOfApp(past, appId).stayedWithRoot >= epoch);
  const stayed = new Set(preparationOf(fleet, root).stayed);
  return withoutStay.filter((appId) => stayed.has(appId));
}

/** Records the stays in a policy file, which has no history that would tell a moved application from a new one. */
export async function noteStays(fleet: FleetFile, policy: PolicyParts | null, root: Root): Promise<void> {
  const before = preparationOf(fleet, root);
  const stayed = new Set([...before.stayed, ...appsIn(policy, true)]);
  if (stayed.size > before.stayed.length) await savePreparation(fleet, { ...before, stayed: [...stayed] });
}

/** The time by the replicas' clock, in milliseconds. */
export const timeOn = ([replica]: readonly Administered[]): number => Date.now() + (replica?.clockAhead ?? 0);

/**
 * Records that these replicas hold the registered root, and returns since when all of them do.
 * @param wasHeld false if one of them has lacked it during this command
 */
export async function noteHeld(
  fleet: FleetFile,
  root: Root,
  replicas: readonly Administered[],
  wasHeld: boolean,
): Promise<number> {
  const before = preparationOf(fleet, root);
  const names = replicas.map(({ name }) => name);
  if (wasHeld && before.held !== undefined && names.every((name) => before.held?.by.includes(name)))
    return before.held.since;
  const since = Math.round(timeOn(replicas));
  await savePreparation(fleet, { ...before, held: { by: names, since } });
  return since;
}
