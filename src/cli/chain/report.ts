// The output of the chain commands: a shell script whose comments are for people, or JSON.
import { CommandError } from '../../lib/errors/command-error.ts';
import { type Hex, keccak } from '../../kms/policy/chain/abi.ts';
import type { CommandResult } from '../command-result.ts';
import { LOSE_MUTUAL_TLS } from '../delayed-effects.ts';
import { table } from '../table.ts';
import type { AllowedEntries } from './allowed-entries.ts';
import type { Concern } from './call-words.ts';
import { castScript } from './cast-script.ts';
import { describeWaiting, type WaitingChange } from './describe.ts';
import { type Account, type Accountant, explainCall, type Explanation } from './explain.ts';
import { inParallel } from './in-parallel.ts';
import { checkMultiSend } from './multi-send.ts';
import { vetoOf } from './operations.ts';
import type { ChainAction, ChainOptions } from './options.ts';
import type { Plan } from './plan.ts';
import type { SafeFile } from './safe-batch.ts';
import { hasFilesBefore, type SafeFiles, writeSafeFiles } from './safe-files.ts';
import { idOf } from './timelock.ts';
import { isBlocked, type Transaction, transactionsOf } from './transactions.ts';

const NO_FILES: SafeFiles = { files: [], batches: [], removed: [], others: [] };
const STATUS: Readonly<Record<Concern, string>> = { routine: '', control: 'warning', unknown: 'failed' };
const WIDER_SEARCH =
  'run this again, or in place of --config give --contract, --chain-id and the --rpc-url of providers that search more blocks at once';
const AFTER_REVOCATION = [
  '# Once a revocation has run, the instances that it refuses keep the keys they have until they restart.',
  `# ${LOSE_MUTUAL_TLS}`,
];

export async function report(
  action: ChainAction,
  plan: Plan,
  options: ChainOptions,
  allowed: AllowedEntries | null,
): Promise<CommandResult> {
  const { findings } = plan;
  const { chainId } = plan.view.config;
  const planned = await transactionsOf(plan);
  const origin = { command: commandId(action, plan, options), block: plan.view.head.header.number };
  if (action !== 'revoke') await heedVetoes(plan, planned, options, origin.command);
  const { waiting, isComplete } = await readWaiting(action, plan);
  const isBlind = await noteUnseen(plan, action === 'revoke' && planned.length > 0);
  const hasFailed = findings.some(({ status }) => status === 'failed');
  // Part of a revocation is worth sending. Part of a registration is not.
  const transactions = hasFailed && action !== 'revoke' ? [] : planned;
  if (action === 'revoke' && transactions.some(({ operation }) => operation !== null))
    plan.note(
      'warning',
      'timelock',
      'keys are released until the execution; run this again afterwards, in case an epoch was added',
    );
  const own = new Set(transactions.flatMap(({ operation }) => (operation === null ? [] : [idOf(operation.proposal)])));
  const shown = waiting.filter(({ id }) => action === 'check' || own.has(id));
  // No failure writes a file. A refused registration removes those of its earlier runs, which must not be imported.
  const path = isBlind || (hasFailed && action === 'revoke') ? undefined : options.safe;
  const safe = path === undefined ? NO_FILES : writeSafeFiles(path, transactions, chainId, origin);
  const ok = action === 'check' ? findings.every(({ status }) => status === 'ok' || status === 'warning') : !hasFailed;
  const isDone = !hasFailed && transactions.length === 0 && !findings.some(({ status }) => status === 'missing');
  return {
    text: [
      ...comments([
        ...findings.map(({ status, subject, says }) => [status, subject, says]),
        ...shown.flatMap(waitingRows),
      ]),
      ...(action === 'revoke' && transactions.length > 0 && refusesApplications(options) ? AFTER_REVOCATION : []),
      ...(path === options.safe ? fileLines(safe) : ['# No file was written.']),
      ...castScript(transactions, chainId),
      ...(action === 'check' || !isDone ? [] : ['# Nothing is left to send.']),
      // A pipe has the status of the shell that runs this script.
      ...(action !== 'check' && hasFailed ? ['', 'false # The dstack command has failed: see above.'] : []),
    ],
    json: {
      ok,
      chainId,
      checks: findings,
      transactions: transactions
        .filter((one) => !isBlocked(one))
        .map(({ from, sender, to, call, waitSeconds, role }) => ({
          from,
          sender,
          to,
          function: call.signature,
          data: call.data,
          waitSeconds,
          role,
        })),
      batches: safe.batches,
      files: safe.files,
      waiting,
      waitingIsComplete: isComplete,
      ...(allowed !== null && { allowed: allowed.entries, allowedIsComplete: allowed.isComplete }),
      ...(allowed?.applications !== undefined && { applications: allowed.applications }),
      done: isDone,
      appId: plan.appId ?? null,
    },
    status: isBlind ? 3 : ok ? 0 : 1,
  };
}

/**
 * @param isUrgent the command has a revocation to send, which one endpoint's word must not stop
 * @returns true if the command could not see all that it needs
 */
async function noteUnseen(plan: Plan, isUrgent: boolean): Promise<boolean> {
  const gaps = await plan.gaps();
  for (const gap of gaps) plan.note('failed', 'events', `${gap}; ${WIDER_SEARCH}`);
  for (const newer of plan.newer)
    plan.note(isUrgent ? 'warning' : 'failed', 'endpoint', `${newer}; run this again when the others have caught up`);
  return gaps.length > 0 || (plan.newer.length > 0 && !isUrgent);
}

/** False for a revocation of KMSs alone, and for one in retired root epochs. */
function refusesApplications({ appId, osImage, rootEpoch }: ChainOptions): boolean {
  return rootEpoch === undefined && (appId ?? osImage) !== undefined;
}

/**
 * Somebody may have cancelled or revoked a change since the command was first run. A repetition must not schedule
 * the change again, so a new request needs new files for the Safe, or else --again.
 */
async function heedVetoes(
  plan: Plan,
  planned: readonly Transaction[],
  { safe, again = false }: ChainOptions,
  command: Hex,
): Promise<void> {
  for (const { role, to, operation } of planned) {
    const timelock = role === 'schedule' ? await plan.timelocks.at(to) : null;
    const veto = timelock === null ? undefined : vetoOf(timelock, operation?.steps ?? []);
    if (veto === undefined) continue;
    const fact =
      veto.state === 'done'
        ? `operation ${veto.id} has REVOKED this`
        : `this was in operation ${veto.id}, which was CANCELLED`;
    if (safe !== undefined && hasFilesBefore(safe, command, veto.block))
      throw new CommandError(
        'REFUSED',
        `${fact}. Import none of its files. If you want the change all the same, give --safe another name`,
      );
    if (safe === undefined && !again) plan.note('failed', 'timelock', `${fact}; if you still want it, add --again`);
    else plan.note('warning', 'timelock', `${fact}; ask why before you schedule it again`);
  }
}

async function readWaiting(
  action: ChainAction,
  plan: Plan,
): Promise<{ waiting: WaitingChange[]; isComplete: boolean }> {
  const { scope } = plan;
  const timelocks = await plan.timelocks.governing(
    scope.kmsContract,
    ...(scope.appId === undefined ? [] : [scope.appId]),
  );
  const isNewest = plan.newer.length === 0;
  for (const { address, gap, waiting } of timelocks)
    if (action === 'check' && isNewest && gap === null && waiting.length === 0)
      plan.note('ok', 'timelock', `nothing is waiting in ${address}`);
  const operations = timelocks.flatMap(({ address, waiting }) => waiting.map((operation) => ({ address, operation })));
  return {
    waiting: await inParallel(operations, ({ address, operation }) => describeWaiting(scope, address, operation)),
    isComplete: isNewest && timelocks.every(({ gap }) => gap === null),
  };
}

function waitingRows({ id, when, changes }: WaitingChange): string[][] {
  return [['waiting', 'timelock', `operation ${id} ${when}:`], ...changes.map(({ says }) => ['', '', `- ${says}`])];
}

function fileLines({ files, batches, removed, others }: SafeFiles): readonly string[] {
  return [
    ...(files.length === 0 ? [] : ['#', '# Import each of these files into the Safe, in this order:']),
    ...comments(files.map(({ file, when, sender }) => [file, when, `(sent by ${sender})`])),
    ...(batches.length === 0 ? [] : ['# For scripts, numbered files have the same transactions. Do not import both.']),
    ...batches.map(({ file, sender }) => `# Wrote ${file} for ${sender}.`),
    ...removed.map((file) => `# Removed ${file}, which is out of date.`),
    ...others.map((file) => `# ${file} is not from this command.`),
  ];
}

/** The same for each run of a command, through whichever providers. */
function commandId(action: ChainAction, { view: { config } }: Plan, options: ChainOptions): Hex {
  const {
    config: _file,
    rpcUrl: _urls,
    contract: _contract,
    chainId: _id,
    blockTag: _tag,
    safe: _safe,
    json: _json,
    ...asked
  } = options;
  const words = Object.entries(asked).map(([name, value]) => `${name}=${[value].flat().map(String).toSorted().join()}`);
  return keccak(JSON.stringify([action === 'revoke', config.chainId, config.kmsContract, words.toSorted()]));
}

/**
 * The status is 1 unless the file is for this chain and every call in it was understood.
 * @param accountant that of a fleet's folder, which must then also account for every value that is not being revoked
 */
export async function reportOnFile(
  plan: Plan,
  { chainId: fileChain, calls, delegates }: SafeFile,
  accountant: Accountant | null,
): Promise<CommandResult> {
  const { chainId } = plan.view.config;
  for (const delegate of new Set(delegates)) await checkMultiSend(plan, delegate);
  const explained = await inParallel(calls.entries(), ([index, call]) =>
    explainCall(plan.scope, plan.timelocks, call, calls.slice(0, index)).then((one) => withAccounts(one, accountant)),
  );
  if (fileChain !== BigInt(chainId))
    plan.note(
      'failed',
      'chain',
      `the file is for ANOTHER CHAIN, ${fileChain}; this is what it would do on chain ${chainId}`,
    );
  // The changes of a cancelled operation are not made, so an unknown one is no reason to keep it.
  const rows = explained.flatMap(({ role, says, concern, changes }, index) => [
    [STATUS[concern], `${index + 1}.`, `${says}${changes.length === 0 ? '' : ':'}`],
    ...changes.flatMap((change) => [
      [role === 'cancel' ? '' : STATUS[change.concern], '', `- ${change.says}`],
      ...(change.accounts ?? []).map((account) => [role === 'cancel' ? '' : account.status, '', `  ${account.says}`]),
    ]),
  ]);
  const all = [...plan.findings.map(({ status, subject, says }) => [status, subject, says]), ...rows];
  const ok = !all.some(([status]) => status === STATUS.unknown);
  const understood =
    accountant === null
      ? 'Every call was understood. Compare each value with one that you have got yourself.'
      : 'Every call was understood, and this folder accounts for all that it allows. Read the files that are named above, since whoever gave you the folder has chosen them.';
  const verdict = ok ? understood : 'Do not sign this file until somebody has explained each line that says "failed".';
  return {
    text: [...comments(all), `# ${verdict}`],
    json: { ok, chainId, checks: plan.findings, explained },
    status: ok ? 0 : 1,
  };
}

type Accounted = Explanation['changes'][number] & { readonly accounts?: readonly Account[] };

async function withAccounts(
  explanation: Explanation,
  accountant: Accountant | null,
): Promise<Omit<Explanation, 'changes'> & { readonly changes: readonly Accounted[] }> {
  if (accountant === null) return explanation;
  const changes = await inParallel(explanation.changes, async (change) => ({
    ...change,
    accounts: change.concern === 'unknown' ? [] : await accountant(change),
  }));
  return { ...explanation, changes };
}

function comments(rows: readonly (readonly string[])[]): readonly string[] {
  return table(rows).map((line) => `#${line.slice(1)}`);
}
