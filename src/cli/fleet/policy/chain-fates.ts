// Finds out what has become of the changes that were proposed to a chain.
import { ZERO_HASH } from '../../../kms/policy/chain/abi.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { areStillAsked } from '../apps/requests.ts';
import { removedEntries } from '../../chain/contract-history.ts';
import { inParallel } from '../../chain/in-parallel.ts';
import { Plan } from '../../chain/plan.ts';
import { idOf, type Proposal, stateOf } from '../../chain/timelock.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { type ChangeRecord, readChanges } from '../folder/changes.ts';
import { readMachines } from '../folder/machines.ts';
import { measurementsOf } from '../machines/machines.ts';
import { dueOf } from './chain-calls.ts';
import { ownerOf } from './chain-owner.ts';
import type { Edit } from './change.ts';
import type { Fate } from './policy.ts';

export const isOpen = ({ fate }: ChangeRecord): boolean =>
  fate === 'unsent' || fate === 'scheduled' || fate === 'executed';

export function proposalOf({ calls, salt }: ChangeRecord): Proposal {
  return { calls: calls.map((call) => ({ ...call, value: 0n })), predecessor: ZERO_HASH, salt, isBatch: true };
}

/**
 * Each recorded change with its fate now.
 * @param asked the edits that the command asks for, which may take a change back
 */
export function fatesOf(plan: Plan, fleet: FleetFile, asked: readonly Edit[]): Promise<[ChangeRecord, Fate][]> {
  return inParallel(readChanges(fleet), async (record) => [record, await fateOf(plan, fleet, record, asked)]);
}

async function fateOf(plan: Plan, fleet: FleetFile, record: ChangeRecord, asked: readonly Edit[]): Promise<Fate> {
  if (!isOpen(record)) return record.fate;
  const fate = await (record.form === 'operation' ? fateOfOperation(plan, record) : fateOfCalls(plan, fleet, record));
  if (fate !== 'unsent' && fate !== 'scheduled') return fate;
  const versions = record.edits.filter((edit) => edit.kind === 'allow-version');
  const isRight = areStillAsked(fleet, versions) && record.edits.every((edit) => isStillWanted(fleet, edit, asked));
  if (!isRight || record.owner !== (await ownerOf(plan, fleet))) return 'withdrawn';
  const isOvertaken = fate === 'unsent' && record.code === 'ALLOW_VERSIONS' && (await isRevokedSince(plan, record));
  return isOvertaken ? 'cancelled' : fate;
}

/** True if the contract has revoked one of its versions since it was proposed. Its file would undo that. */
async function isRevokedSince(plan: Plan, { edits, block }: ChangeRecord): Promise<boolean> {
  const versions = edits.filter((edit) => edit.kind === 'allow-version');
  const found = await inParallel(versions, async ({ appId, composeHash }) =>
    removedEntries(await plan.historyOf(`0x${appId}`)).some(
      (one) => one.value === `0x${composeHash}` && one.block > block,
    ),
  );
  return found.includes(true);
}

/** A timelock forgets a cancelled operation, so only its events or an earlier sighting tell it from an unsent one. */
async function fateOfOperation(plan: Plan, record: ChangeRecord): Promise<Fate> {
  const { head, confirmed } = plan.view;
  const id = idOf(proposalOf(record));
  const { state } = await stateOf(head, record.owner, id);
  if (state === 'waiting') return 'scheduled';
  if (state === 'done') {
    const isFinal =
      (await confirmed.accountKind(record.owner)) === 'contract' &&
      (await stateOf(confirmed, record.owner, id)).state === 'done';
    return isFinal ? 'done' : 'executed';
  }
  if (record.fate === 'scheduled') return 'cancelled';
  const operations = (await plan.timelocks.at(record.owner))?.operations ?? [];
  return operations.some((one) => one.id === id && one.block > record.block) ? 'cancelled' : 'unsent';
}

/** Calls that go through no timelock have run when the contract no longer needs any of them. */
async function fateOfCalls(plan: Plan, fleet: FleetFile, record: ChangeRecord): Promise<Fate> {
  const isNeededBy = async (at: Plan): Promise<boolean> => {
    if (record.form === 'direct') return (await dueOf(at, fleet, record.edits)).edits.length > 0;
    const states = record.calls.map(({ to, data }) => stateOf(at.view.head, to, `0x${data.slice(-64)}`));
    return (await Promise.all(states)).some(({ state }) => state === 'waiting');
  };
  const { view, quorum, events } = plan;
  // A refusal means that the contract can no longer take these edits, or could not yet at the final block.
  const unlessRefused = (error: unknown): null => {
    if (error instanceof CommandError && error.code === 'REFUSED') return null;
    throw error;
  };
  const isNeeded = await isNeededBy(plan).catch(unlessRefused);
  if (isNeeded !== false) return isNeeded === null ? 'withdrawn' : 'unsent';
  const final = new Plan({ ...view, head: view.confirmed }, quorum, events, undefined);
  return (await isNeededBy(final).catch(unlessRefused)) === false ? 'done' : 'executed';
}

/** False for a machine that is gone or is being removed, and for a root that is given up. */
function isStillWanted(fleet: FleetFile, edit: Edit, asked: readonly Edit[]): boolean {
  if ('root' in edit) return trustedRoots(fleet)[edit.epoch]?.k256_pubkey === edit.root.k256Pubkey;
  if (edit.kind !== 'allow-kms' && edit.kind !== 'carry-over') return true;
  const removed = asked.flatMap((one) => (one.kind === 'remove-kms' ? one.measurements : []));
  if (edit.measurements.some((one) => removed.includes(one))) return false;
  const present = readMachines(fleet).flatMap(measurementsOf);
  return edit.kind === 'carry-over' || edit.measurements.every((one) => present.includes(one));
}
