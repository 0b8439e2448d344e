import { CommandError } from '../../lib/errors/command-error.js';
import { type AbiValue, type Call, ZERO_ADDRESS } from '../../kms/policy/chain/abi.js';
import { Chain } from '../../kms/policy/chain/chain.js';
import { KMS } from '../../kms/policy/chain/functions.js';
import type { Quorum } from '../../kms/policy/chain/quorum.js';
import { reviewChain } from '../../kms/policy/chain/review.js';
import type { CommandResult } from '../command-result.js';
import { quoted } from '../shell-word.js';
import { table } from '../table.js';
import { NO_IMPLEMENTATION, registerApp, revokeApp } from './application.js';
import { type Inputs, readInputs } from './inputs.js';
import { addEntries, compareNextRow, kmsRows, removeEntries, type Rows } from './lists.js';
import type { ChainAction, ChainOptions } from './options.js';
import { checkOwner } from './owners.js';
import { Plan, usingChain } from './plan.js';
import { unwrittenPlatformRules } from './platforms.js';
import { activateRoot, compareRoots, registerRoots, warnOfStranded, withdrawRoot } from './roots.js';
import { writeSafeBatches } from './safe-batch.js';
import { cancelScheduled } from './scheduled.js';
import { type Transaction, transactionsOf } from './transactions.js';

/** Milliseconds for which one request waits out a rate limit. A command has more time than a caller of the KMS. */
const RATE_LIMIT_MS = 60_000;

/** `dstack chain check | register | revoke`. Only reads the chain. */
export async function runChainCommand(
  action: ChainAction,
  options: ChainOptions,
  environment: NodeJS.ProcessEnv,
): Promise<CommandResult> {
  const inputs = await readInputs(action, options, environment);
  return usingChain(new Chain(inputs.config, { environment, waitMs: RATE_LIMIT_MS }), async (chain) => {
    const review = action === 'check' ? await reviewChain(chain) : null;
    return chain.with(async (view) => {
      const plan = new Plan(view);
      if (review !== null) plan.note('ok', 'contract', review.summary);
      for (const warning of review?.warnings ?? []) plan.note('warning', 'endpoint', warning);
      if (action === 'revoke') await revoke(plan, options, chain.quorum);
      else await { check, register }[action](plan, options, inputs);
      return report(action, plan, options);
    });
  });
}

async function check(plan: Plan, options: ChainOptions, inputs: Inputs): Promise<void> {
  const { head, config } = plan.view;
  if (inputs.roots === null) await compareRoots(plan, await kmsRows(plan), inputs.localCa);
  if ((await head.probe(config.kmsContract, KMS.appImplementation)) === ZERO_ADDRESS)
    plan.note('warning', 'applications', NO_IMPLEMENTATION);
  await register(plan, options, inputs);
  // Last, since the steps before are those of the present owners.
  await checkOwner(plan, 'owner', config.kmsContract);
  if (options.appId !== undefined && (await head.hasCode(options.appId)))
    await checkOwner(plan, 'app owner', options.appId);
}

async function register(plan: Plan, options: ChainOptions, inputs: Inputs): Promise<void> {
  const { roots, localCa, servedImages, history } = inputs;
  const { appId, composeHash, device, anyDevice, activate, rootEpoch } = options;
  const kms = await kmsRows(plan);
  if (roots !== null) await registerRoots(plan, kms, roots, options);
  await addEntries(plan, kms, options, roots !== null);
  if (kms.hasEpochs && BigInt(rootEpoch ?? 0) === kms.current + 1n) {
    await compareNextRow(plan, kms, options, await servedImages());
    warnOfStranded(plan, await history());
  }
  if (activate === true && rootEpoch !== undefined) await activateRoot(plan, kms, BigInt(rootEpoch), options, localCa);
  if ((appId ?? composeHash ?? device ?? anyDevice) !== undefined) await registerApp(plan, kms, options, history);
  for (const warning of unwrittenPlatformRules('.', options)) plan.note('warning', 'platforms', warning);
}

async function revoke(plan: Plan, options: ChainOptions, quorum: Quorum): Promise<void> {
  const kms = await kmsRows(plan);
  if (options.rootEpoch !== undefined) return revokeRoot(plan, kms, BigInt(options.rootEpoch), options);
  await removeEntries(plan, kms, options);
  if (options.appId !== undefined) await revokeApp(plan, options.appId, options);
  await cancelScheduled(plan, quorum, options);
}

/** With entries, closes retired epochs to them. Without any, withdraws a root that was never current. */
function revokeRoot(plan: Plan, kms: Rows, epoch: bigint, options: ChainOptions): Promise<void> {
  if ((options.osImage ?? options.mrAggregated ?? options.kmsDevice) === undefined)
    return withdrawRoot(plan, kms, epoch);
  if (epoch < kms.current) return removeEntries(plan, kms, options, epoch);
  throw new CommandError(
    'REFUSED',
    `root epoch ${epoch} is not retired: leave out --root-epoch to revoke in every epoch`,
  );
}

async function report(action: ChainAction, plan: Plan, { safe }: ChainOptions): Promise<CommandResult> {
  const { findings } = plan;
  const { chainId } = plan.view.config;
  const planned = await transactionsOf(plan);
  const hasFailed = findings.some(({ status }) => status === 'failed');
  // Part of a revocation is worth sending. Part of a registration is not.
  const transactions = hasFailed && action !== 'revoke' ? [] : planned;
  if (action === 'revoke' && transactions.some(({ inner }) => inner.length > 0))
    plan.note(
      'warning',
      'timelock',
      'keys are released until the execution; run this again afterwards, in case an epoch was added',
    );
  const batches = safe === undefined ? [] : writeSafeBatches(safe, transactions, chainId);
  const ok = action === 'check' ? findings.every(({ status }) => status === 'ok' || status === 'warning') : !hasFailed;
  return {
    text: [
      ...table(findings.map(({ status, subject, says }) => [status, subject, says])).map((line) => `#${line.slice(1)}`),
      ...batches.map(({ file, sender }) => `# Wrote ${file} for ${sender}.`),
      ...castScript(transactions, chainId),
    ],
    json: {
      ok,
      chainId,
      checks: findings,
      transactions: transactions.map(({ from, sender, to, call, waitSeconds }) => ({
        from,
        sender,
        to,
        function: call.signature,
        data: call.data,
        waitSeconds,
      })),
      batches,
    },
    status: ok ? 0 : 1,
  };
}

/** Lines of a shell script that passes its arguments to `cast`, and stops at the first failure. */
function castScript(transactions: readonly Transaction[], chainId: number): readonly string[] {
  const last = transactions.findLast(({ waitSeconds }) => waitSeconds === 0);
  return transactions.flatMap((transaction, index) => {
    const { from, sender, to, call, waitSeconds, inner } = transaction;
    const command = `cast send "$@" --chain ${chainId}${from === null ? '' : ` --from ${from}`} ${to} ${words(call)}`;
    const when = waitSeconds === 0 ? '' : `, after ${waitSeconds} s (or run this dstack command again then)`;
    return [
      ...(transactions[index - 1]?.sender === sender ? [] : ['', `# Sent by ${sender}${when}:`]),
      ...inner.map((step) => `#   for ${step.to} ${words(step.call)}`),
      waitSeconds > 0 ? `# ${command}` : `${command}${transaction === last ? '' : ' &&'}`,
    ];
  });
}

function words({ signature, args }: Call): string {
  // No function here takes both a tuple and an array.
  const [open, close] = signature.includes('((') ? '()' : '[]';
  const text = (value: AbiValue): string =>
    typeof value === 'object' ? `${open}${value.map(text).join(',')}${close}` : String(value);
  return [signature, ...args.map(text)].map((word) => (/^\w+$/.test(word) ? word : quoted(word))).join(' ');
}
