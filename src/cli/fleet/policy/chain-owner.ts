// The owner of the contracts, and the delay that the table `[timelock]` of fleet.toml demands.
import type { Hex } from '../../../kms/policy/chain/abi.ts';
import { accountOf, delayOf } from '../../chain/accounts.ts';
import { isDoubtful, ownerInWords, ownershipOf } from '../../chain/control.ts';
import type { Plan } from '../../chain/plan.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { hasHadVersion } from '../apps/requests.ts';
import { type Change, durationInWords, type Edit, isRevocation } from './change.ts';

const timelockOf = ({ timelock }: FleetFile): Hex | null => timelock && `0x${timelock.address}`;

async function isOffered({ view }: Plan, fleet: FleetFile): Promise<boolean> {
  return (
    fleet.timelock !== null &&
    (await accountOf(view.head, view.config.kmsContract, 'pendingOwner')) === timelockOf(fleet)
  );
}

/** The account that sends the changes. The file's timelock counts from when it is offered the ownership. */
export async function ownerOf(plan: Plan, fleet: FleetFile): Promise<Hex | null> {
  const { head, config } = plan.view;
  return (await isOffered(plan, fleet)) ? timelockOf(fleet) : accountOf(head, config.kmsContract, 'owner');
}

/** Says what the operator must do before the file's timelock can send this change. It holds up no revocation. */
export async function askAboutOwner(plan: Plan, fleet: FleetFile, { edits }: Change): Promise<string[]> {
  const { head, config } = plan.view;
  const timelock = timelockOf(fleet);
  if (timelock === null || edits.every(isRevocation)) return [];
  if ((await delayOf(head, timelock)) === null)
    return [`Waiting for you: ${timelock} is no timelock on this chain. Correct timelock.address in ${fleet.path}.`];
  if ((await ownerOf(plan, fleet)) === timelock) return [];
  return [
    'Waiting for you: give the contract to the timelock, with the wallet that owns it:',
    `  cast send ${config.kmsContract} 'transferOwnership(address)' ${timelock} --rpc-url <url> --ledger`,
  ];
}

/** Adds the acceptance of the ownership before these edits, and a raise of the delay after those that need it. */
export async function withOwnersEdits(plan: Plan, fleet: FleetFile, { code, edits }: Change): Promise<Edit[]> {
  const needsDelay =
    edits.some(({ kind }) => kind === 'allow-version') || (code === 'ALLOW_VERSIONS' && hasHadVersion(fleet));
  const seconds = needsDelay ? fleet.timelock?.delay : undefined;
  return [
    ...(edits.length > 0 && (await isOffered(plan, fleet)) ? [{ kind: 'accept-ownership' } as const] : []),
    ...edits,
    ...(seconds === undefined ? [] : [{ kind: 'raise-delay', seconds } as const]),
  ];
}

export async function planRaise(plan: Plan, fleet: FleetFile, seconds: number): Promise<void> {
  const timelock = timelockOf(fleet);
  if (timelock === null || (await ownerOf(plan, fleet)) !== timelock) return;
  if (((await delayOf(plan.view.head, timelock)) ?? 0n) < seconds)
    plan.add('owner', timelock, 'updateDelay(uint256)', BigInt(seconds));
}

export async function doubtsAboutOwner(plan: Plan, fleet: FleetFile): Promise<string[]> {
  if (fleet.timelock === null) return [];
  const { owner } = await ownershipOf(plan.view.head, plan.timelocks, plan.view.config.kmsContract);
  const fact = `the contract belongs to ${ownerInWords(owner)}`;
  if (owner.kind !== 'timelock' || owner.address !== timelockOf(fleet))
    return [`${fact}, and not to the timelock of ${fleet.path}`];
  const isShort = hasHadVersion(fleet) && owner.delaySeconds < fleet.timelock.delay;
  return [
    ...(isDoubtful(owner) ? [`${fact}, so one key or an unknown account may change it`] : []),
    ...(isShort
      ? [
          `the timelock's delay is below ${durationInWords(fleet.timelock.delay)}. Run \`dstack fleet apply\`, which raises it`,
        ]
      : []),
  ];
}
