// Finds the calls that a contract still needs for some edits, with the planners of `dstack chain`.
import type { Hex } from '../../../kms/policy/chain/abi.ts';
import { accountOf } from '../../chain/accounts.ts';
import { addEntries } from '../../chain/add-entries.ts';
import { listAllowed } from '../../chain/allowed-entries.ts';
import { cancelAdditions, cancelRoot } from '../../chain/cancellations.ts';
import { inParallel } from '../../chain/in-parallel.ts';
import { entryChangeIn } from '../../chain/known-calls.ts';
import type { Plan, Step } from '../../chain/plan.ts';
import { removeEntries } from '../../chain/remove-entries.ts';
import { activateNewRoot, activateRoot, registerRoots, withdrawRoot } from '../../chain/roots.ts';
import { kmsRows, type Rows } from '../../chain/rows.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { refused } from '../run.ts';
import { findOrCreate, planRemoval, planVersion } from './chain-apps.ts';
import { planRaise } from './chain-owner.ts';
import { activates, type Edit, type EditOf, inWords, isRevocation } from './change.ts';

export interface Due {
  /** Those that the contract lacks. */
  readonly edits: readonly Edit[];
  /** The steps of each change. There is a second one only to remove a KMS from a root epoch that may be withdrawn. */
  readonly batches: readonly (readonly Step[])[];
  /** The waiting operations that would undo a revocation. */
  readonly cancellations: Plan['cancellations'];
}

/** An activation adds no entries itself, since the edit `carry-over` comes before it. */
const CARRIED_OVER = { osImage: [], mrAggregated: [], kmsDevice: [] };

const prefixed = (values: readonly (string | null)[]): Hex[] =>
  values.flatMap((value): Hex[] => (value === null ? [] : [`0x${value}`]));

/**
 * Each edit is planned on a branch of its own, so that their requests to the chain go out together.
 * @throws CommandError REFUSED if the contract cannot take an edit
 */
export async function dueOf(plan: Plan, fleet: FleetFile, edits: readonly Edit[]): Promise<Due> {
  const rows = await kmsRows(plan);
  const [dueEdits, steps, cancellations] = [new Array<Edit>(), new Map<Hex, Step>(), new Map<Hex, Hex>()];
  // The first edit that fails is reported, whichever answer comes first.
  const branches = await inParallel(edits, async (edit) => {
    const branch = plan.branch();
    const [outcome] = await Promise.allSettled([planEdit(branch, rows, fleet, edit, edits)]);
    return { edit, branch, outcome };
  });
  for (const { edit, branch, outcome } of branches) {
    if (outcome.status === 'rejected') throw outcome.reason;
    // A KMS that was never listed is no reason to keep the others.
    const failure = isRevocation(edit) ? undefined : branch.findings.find(({ status }) => status === 'failed');
    if (failure !== undefined) throw refused(`cannot ${inWords([edit])}: ${failure.subject}: ${failure.says}`);
    for (const { id, timelock } of branch.cancellations) cancellations.set(id, timelock);
    if (branch.steps.every(({ unasked }) => unasked !== undefined)) continue;
    dueEdits.push(edit);
    // A new KMS goes into a pending root epoch too. Machines may share an image or a device, which is added once.
    for (const step of branch.steps)
      if (step.unasked === undefined || (step.unasked.mayBeNew && step.apartAfter === undefined))
        steps.set(`${step.to}${step.call.data.slice(2)}`, step);
  }
  // No removal may come later than an activation.
  const batchOf = ({ apartAfter }: Step): Hex | undefined => (activates(dueEdits) ? undefined : apartAfter);
  return {
    edits: dueEdits,
    batches: [...Map.groupBy(steps.values(), batchOf).values()],
    cancellations: [...cancellations].map(([id, timelock]) => ({ timelock, id })),
  };
}

/** @param all the edits of the change, of which an earlier one may register the root that this one needs */
async function planEdit(plan: Plan, rows: Rows, fleet: FleetFile, edit: Edit, all: readonly Edit[]): Promise<void> {
  const isNew = (epoch: number): boolean =>
    epoch >= rows.rootCount && all.some((one) => one.kind === 'register-root' && one.epoch === epoch);
  switch (edit.kind) {
    case 'allow-kms': {
      const [osImage, kmsDevice] = [prefixed([edit.osImage]), prefixed([edit.device])];
      return addEntries(plan, rows, { osImage, mrAggregated: prefixed(edit.measurements), kmsDevice });
    }
    case 'allow-device':
      return addEntries(plan, rows, { kmsDevice: prefixed([edit.device]) });
    case 'create-app':
      return void (await findOrCreate(plan, rows, fleet, edit.name));
    case 'allow-version':
      return planVersion(plan, rows, fleet, edit, isNew(edit.rootEpoch));
    case 'remove-version':
    case 'remove-other-versions':
      return planRemoval(plan, fleet, edit);
    case 'accept-ownership':
      if ((await accountOf(plan.view.head, rows.contract, 'pendingOwner')) !== null)
        plan.add('owner', rows.contract, 'acceptOwnership()');
      return;
    case 'raise-delay':
      return planRaise(plan, fleet, edit.seconds);
    case 'remove-kms':
      return revoke(plan, rows, prefixed(edit.measurements));
    case 'remove-other-kmss': {
      const found = (await allowedKmss(plan, rows)).kmss.map(({ measurement }) => measurement);
      const others = new Set([...edit.known, ...found]).difference(new Set(edit.kept));
      return revoke(plan, rows, prefixed([...others]));
    }
    case 'register-root': {
      const { epoch } = edit;
      // The folder has only roots that it has verified, and their maker may be retired by now.
      const options = { rootEpoch: epoch, insecureUnverified: true };
      const evidence = fleet.rootsUrl === null ? {} : { evidenceUrl: `${fleet.rootsUrl}/${epoch}.json` };
      return registerRoots(plan, rows, { ...keysOf(edit), attestation: '', config: null }, { ...options, ...evidence });
    }
    case 'carry-over':
      return carryOver(plan, rows, edit, isNew(edit.epoch));
    case 'activate-root':
      if (isNew(edit.epoch)) return activateNewRoot(plan, rows, BigInt(edit.epoch), keysOf(edit));
      return activateRoot(plan, rows, BigInt(edit.epoch), CARRIED_OVER, keysOf(edit).ca);
    case 'withdraw-root':
      if (edit.epoch < rows.rootCount) await withdrawRoot(plan, rows, BigInt(edit.epoch));
      return cancelRoot(plan, rows, BigInt(edit.epoch));
    case 'end-stays':
      return;
    case 'stay-all':
    case 'set-app-epoch':
    case 'mark-root-leak':
    case 'mark-app-leak':
    case 'remove-leaked-versions':
    case 'revoke-versions':
      throw refused(`under a contract, this command cannot ${inWords([edit])}`);
  }
}

const keysOf = ({ root }: EditOf<'register-root' | 'activate-root'>): Record<'ca' | 'k256', Hex> => ({
  ca: `0x${root.caPubkey}`,
  k256: `0x${root.k256Pubkey}`,
});

async function revoke(plan: Plan, rows: Rows, mrAggregated: readonly Hex[]): Promise<void> {
  await removeEntries(plan, rows, { mrAggregated });
  await cancelAdditions(plan, { mrAggregated });
}

/** Leaves out each entry that a waiting operation revokes, since the new epoch would bring it back. */
async function carryOver(plan: Plan, rows: Rows, edit: EditOf<'carry-over'>, isNew: boolean): Promise<void> {
  if (edit.epoch <= rows.current) return;
  const waiting = (await plan.waitingCalls(rows.contract)).flatMap(({ data }) => entryChangeIn(data) ?? []);
  const staying = (values: readonly string[]): Hex[] =>
    prefixed(values).filter((value) => !waiting.some((change) => !change.adds && change.value === value));
  const [osImage, mrAggregated, kmsDevice] = [
    staying(edit.osImages),
    staying(edit.measurements),
    staying(edit.devices),
  ];
  if ([osImage, mrAggregated, kmsDevice].some(({ length }) => length === 0))
    throw refused(
      `root epoch ${edit.epoch} would list no replica with its OS image and device. Repeat this command when the replicas answer, the contract allows them, and no waiting operation revokes them`,
    );
  await addEntries(plan, rows, { rootEpoch: edit.epoch, osImage, mrAggregated, kmsDevice }, isNew);
}

/** Searches the events for the KMSs, OS images and devices that any root epoch lists, or that a waiting operation would add. */
export async function allowedKmss(plan: Plan, rows: Rows) {
  const { entries, isComplete } = await listAllowed(plan, rows);
  const kmss = entries
    .filter(({ option }) => option === '--mr-aggregated')
    .map(({ value, epochs }) => ({ measurement: value.slice(2), isInForce: epochs.includes(Number(rows.current)) }));
  const valuesOf = (wanted: string): string[] =>
    entries.flatMap(({ option, value }) => (option === wanted ? [value.slice(2)] : []));
  return { kmss, osImages: valuesOf('--os-image'), kmsDevices: valuesOf('--kms-device'), isComplete };
}
