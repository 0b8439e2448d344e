// Writes the file with which a change takes its next step on a chain, and says for whom the change waits.
import { type Call, type Hex, keccak } from '../../../kms/policy/chain/abi.ts';
import { castScript } from '../../chain/cast-script.ts';
import { type Owner, ownershipOf } from '../../chain/control.ts';
import { utc } from '../../chain/describe.ts';
import type { Plan } from '../../chain/plan.ts';
import { batchText } from '../../chain/safe-batch.ts';
import { executionOf, idOf, schedulingOf, stateOf } from '../../chain/timelock.ts';
import type { Role, Transaction } from '../../chain/transactions.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { HERE } from '../../shared/fleet-folder/paths.ts';
import { shellWord } from '../../shell-word.ts';
import { finding } from '../finding.ts';
import { changeFile, type ChangeRecord, hasChangeFile, saveChangeFiles } from '../folder/changes.ts';
import { proposalOf } from './chain-fates.ts';
import { activates, durationInWords, inWords } from './change.ts';
import type { Wait } from './policy.ts';

export interface Sendable {
  readonly to: Hex;
  readonly call: Call;
}

/** Such as "Change 2: allow the KMS kms-2." */
export function headingOf({ number, form, edits }: ChangeRecord): string {
  if (form === 'cancellation')
    return `Change ${number}: cancel the waiting operations that stand against the request to ${inWords(edits)}.`;
  return `Change ${number}: ${inWords(edits)}.${activates(edits) ? ' That cannot be undone.' : ''}`;
}

/**
 * Writes the files of a change, if it has anything to send now.
 * @param calls those of a change that is no operation
 */
export async function offer(plan: Plan, fleet: FleetFile, record: ChangeRecord, calls: readonly Sendable[]) {
  const transactions = await transactionsNow(plan, record, calls);
  if (transactions[0] === undefined) return;
  const { config, head } = plan.view;
  const raw = transactions.map(({ to, call }) => ({ to, value: 0n, data: call.data }));
  const origin = { command: keccak(`fleet change ${record.number}`), block: head.header.number };
  const batch = batchText({ chainId: BigInt(config.chainId), calls: raw }, transactions[0].sender, origin);
  const { owner, pendingOwner } = await ownershipOf(head, plan.timelocks, config.kmsContract);
  const isAccepting = pendingOwner !== null && record.edits.some(({ kind }) => kind === 'accept-ownership');
  const script = [`# ${headingOf(record)}`, ...castScript(transactions, config.chainId), ''].join('\n');
  await saveChangeFiles(fleet, record.number, batch, isWallet(isAccepting ? pendingOwner : owner) ? script : null);
}

const isWallet = (owner: Owner): boolean =>
  owner.kind === 'account' || (owner.kind === 'timelock' && owner.proposers.some(isWallet));

async function transactionsNow(plan: Plan, record: ChangeRecord, calls: readonly Sendable[]): Promise<Transaction[]> {
  const { form, owner, fate } = record;
  const now = (role: Role, { to, call }: Sendable): Transaction => {
    const [from, sender] = role === 'send' ? [owner, owner] : [null, `an account that may ${role} in timelock ${to}`];
    return { role, from, sender, to, call, waitSeconds: 0, operation: null, changes: [] };
  };
  if (form !== 'operation') return calls.map((one) => now(form === 'direct' ? 'send' : 'cancel', one));
  const execution = now('execute', { to: owner, call: executionOf(proposalOf(record)) });
  if (fate === 'scheduled') return (await endOfDelay(plan, record)) === null ? [execution] : [];
  const delay = (await plan.timelocks.at(owner))?.delay ?? 0n;
  const scheduling = now('schedule', { to: owner, call: schedulingOf(proposalOf(record), delay) });
  return delay === 0n ? [scheduling, execution] : [scheduling];
}

/** Unix seconds; null if the operation can be executed now. */
async function endOfDelay({ view: { head } }: Plan, record: ChangeRecord): Promise<number | null> {
  const found = await stateOf(head, record.owner, idOf(proposalOf(record)));
  return found.state === 'waiting' && found.readyAt > head.header.timestamp ? found.readyAt : null;
}

/**
 * The wait for a change that is unsent, scheduled or executed.
 * @param isFileCurrent false if a file of it would be that of an earlier stage
 */
export async function waitFor(plan: Plan, fleet: FleetFile, record: ChangeRecord, isFileCurrent = true): Promise<Wait> {
  const { number, fate } = record;
  const wait = (who: Wait['who'], text: string, until?: number): Wait => ({
    ...finding(record.code, record.subject, [headingOf(record), text]),
    who,
    ...(until !== undefined && { until: new Date(until * 1000) }),
  });
  if (fate === 'executed') {
    const { head, confirmed } = plan.view;
    const until = 2 * head.header.timestamp - confirmed.header.timestamp;
    return wait('chain', `Waiting for the chain until about ${utc(until)}: change ${number} is not final.`, until);
  }
  const until = fate === 'scheduled' ? await endOfDelay(plan, record) : null;
  if (until !== null) return wait('chain', `Waiting for the timelock until ${utc(until)}.`, until);
  if (!isFileCurrent || !hasChangeFile(fleet, number))
    return wait('you', 'Waiting for you: repeat the command that proposed it, which writes its next file.');
  const [file, script] = [changeFile(fleet, number), changeFile(fleet, number, 'sh')];
  const sending = hasChangeFile(fleet, number, 'sh')
    ? `one runs \`sh ${shellWord(script)}\` with the options of \`cast send\` for the endpoint and the wallet`
    : `one imports ${file} into the Safe's Transaction Builder`;
  const delay = record.form === 'operation' ? ((await plan.timelocks.at(record.owner))?.delay ?? 0n) : 0n;
  const effect =
    fate === 'unsent' && delay > 0n ? `starts the delay of ${durationInWords(Number(delay))}` : 'makes the change';
  const config = /[\\/]fleet\.toml$/.test(fleet.path) ? '' : ' --config <the fleet file>';
  const check = `\`dstack chain check --explain ${changeFile(HERE, number)}${config}\` in a copy of this folder without secrets/`;
  return wait('signers', `Waiting for the signers: ${sending}, which ${effect}.\nEach first runs ${check}.`);
}

/** One wait for several changes. It is for a person if any is, and otherwise ends with the earliest. */
export function joined(waits: readonly Wait[]): Wait | null {
  const [first] = waits.toSorted((a, b) => (a.until?.getTime() ?? 0) - (b.until?.getTime() ?? 0));
  return first === undefined ? null : { ...first, text: waits.map(({ text }) => text).join('\n') };
}
