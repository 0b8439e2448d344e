import { CommandError } from '../../lib/errors/command-error.ts';
import { type Hex, ZERO_ADDRESS } from '../../kms/policy/chain/abi.ts';
import { Chain } from '../../kms/policy/chain/chain.ts';
import { KMS } from '../../kms/policy/chain/functions.ts';
import { reviewChain } from '../../kms/policy/chain/review.ts';
import type { CommandResult } from '../command-result.ts';
import { addEntries } from './add-entries.ts';
import { listAllowed } from './allowed-entries.ts';
import { isApplication, registerApp, revokeApp } from './application.ts';
import { cancelAdditions, cancelRoot } from './cancellations.ts';
import { askContracts } from './decisions.ts';
import type { EventReader } from './event-reader.ts';
import { type AskFolder, readSafeFile } from './explain.ts';
import { type Inputs, readInputs } from './inputs.ts';
import { NO_IMPLEMENTATION, registerImplementation } from './new-application.ts';
import { demandBootUnderRoot } from './new-keys.ts';
import { RATE_LIMIT_MS } from './newest-plan.ts';
import { atNewestBlock } from './newest-view.ts';
import { comingRows, compareNextRow, warnOfLapses } from './next-epoch.ts';
import type { ChainAction, ChainOptions } from './options.ts';
import { checkOwner } from './owners.ts';
import { Plan, usingChain } from './plan.ts';
import { unwrittenPlatformRules } from './platforms.ts';
import { withEventReader } from './progress.ts';
import { removeEntries } from './remove-entries.ts';
import { report, reportOnFile } from './report.ts';
import { activateRoot, compareRoots, registerRoots, warnOfStranded, withdrawRoot } from './roots.ts';
import { appRows, kmsRows, type Rows } from './rows.ts';

/** `dstack chain check | register | revoke`. Only reads the chain. */
export async function runChainCommand(
  action: ChainAction,
  options: ChainOptions,
  environment: NodeJS.ProcessEnv,
  askFolder?: AskFolder,
): Promise<CommandResult> {
  const inputs = await readInputs(action, options, environment);
  const batch = options.explain === undefined ? null : await readSafeFile(options.explain);
  const chain = new Chain(inputs.config, { environment, waitMs: RATE_LIMIT_MS });
  const run = async (events: EventReader): Promise<CommandResult> => {
    const review = action === 'check' && batch === null ? await reviewChain(chain) : null;
    return atNewestBlock(chain, async (view, findNewer) => {
      const plan = new Plan(view, chain.quorum, events, options.appId);
      if (batch !== null) {
        await kmsRows(plan);
        const accountant = inputs.fleetFile === null ? null : await askFolder?.(inputs.fleetFile, plan);
        return reportOnFile(plan, batch, accountant ?? null);
      }
      plan.newer = await findNewer();
      if (review !== null) plan.note('ok', 'contract', review.summary);
      for (const warning of review?.warnings ?? []) plan.note('warning', 'endpoint', warning);
      if (action === 'check') {
        const listed = await contractToList(plan, options);
        // The contract's events are searched beside those of its timelock.
        await Promise.all([check(plan, options, inputs), listed && plan.historyOf(listed)]);
        const rows = listed && (await (options.appId === undefined ? kmsRows(plan) : appRows(plan, listed)));
        return report(action, plan, options, rows && (await listAllowed(plan, rows)));
      }
      if (action === 'revoke') await revoke(plan, options);
      else await register(plan, options, inputs, action);
      return report(action, plan, options, null);
    });
  };
  return usingChain(chain, () => withEventReader(chain, run));
}

async function check(plan: Plan, options: ChainOptions, inputs: Inputs): Promise<void> {
  const { head, config } = plan.view;
  if (inputs.roots === null) await compareRoots(plan, await kmsRows(plan), inputs.localCa);
  if (
    options.appImplementation === undefined &&
    (await head.probe(config.kmsContract, KMS.appImplementation)) === ZERO_ADDRESS
  )
    plan.note('warning', 'applications', NO_IMPLEMENTATION);
  await register(plan, options, inputs, 'check');
  if (options.rootEpoch === undefined) await lookAhead(plan, await kmsRows(plan), options);
  if (options.appEpoch === undefined && plan.appId !== undefined)
    await lookAhead(plan, await appRows(plan, plan.appId), options);
  // Last, since the steps before are those of the present owners.
  await checkOwner(plan, 'owner', config.kmsContract);
  if (plan.appId !== undefined) await checkOwner(plan, 'app owner', plan.appId);
}

/** The application, or without one DstackKms; null if the options ask about single entries. */
async function contractToList({ view }: Plan, options: ChainOptions): Promise<Hex | null> {
  const { osImage, mrAggregated, kmsDevice, composeHash, device, newApp, appId } = options;
  if ((osImage ?? mrAggregated ?? kmsDevice ?? composeHash ?? device ?? newApp) !== undefined) return null;
  if (appId === undefined) return view.config.kmsContract;
  return (await isApplication(view, appId)) ? appId : null;
}

async function lookAhead(plan: Plan, rows: Rows, options: ChainOptions): Promise<void> {
  if ((await comingRows(plan, rows)).length > 0) await warnOfLapses(plan, rows, options);
}

async function register(
  plan: Plan,
  options: ChainOptions,
  inputs: Inputs,
  action: 'check' | 'register',
): Promise<void> {
  const { roots, localCa, servedImages, history } = inputs;
  const { appId, newApp, appImplementation, composeHash, device, anyDevice, activate, rootEpoch } = options;
  const kms = await kmsRows(plan);
  if (roots !== null) await registerRoots(plan, kms, roots, options);
  if (appImplementation !== undefined) await registerImplementation(plan, kms, appImplementation);
  await addEntries(plan, kms, options, roots !== null);
  if (kms.hasEpochs && BigInt(rootEpoch ?? 0) === kms.current + 1n) {
    await compareNextRow(plan, kms, options, await servedImages());
    await warnOfLapses(plan, kms, options);
    warnOfStranded(plan, await history());
  }
  if (activate === true && rootEpoch !== undefined) {
    await activateRoot(plan, kms, BigInt(rootEpoch), options, localCa);
    if (rootEpoch > kms.current) await demandBootUnderRoot(plan, kms, rootEpoch, options);
  }
  if ((appId ?? newApp ?? composeHash ?? device ?? anyDevice) !== undefined)
    await registerApp(plan, kms, options, action);
  // A registration of an application alone names no machine.
  if (action === 'check' || (composeHash ?? options.mrAggregated) !== undefined) await askContracts(plan, kms, options);
  for (const warning of unwrittenPlatformRules('.', options)) plan.note('warning', 'platforms', warning);
}

async function revoke(plan: Plan, options: ChainOptions): Promise<void> {
  const kms = await kmsRows(plan);
  if (options.rootEpoch !== undefined) return revokeRoot(plan, kms, BigInt(options.rootEpoch), options);
  await removeEntries(plan, kms, options);
  if (options.appId !== undefined) await revokeApp(plan, options.appId, options);
  await cancelAdditions(plan, options);
}

/** With entries, closes retired epochs to them. Without any, withdraws a root that was never current. */
async function revokeRoot(plan: Plan, kms: Rows, epoch: bigint, options: ChainOptions): Promise<void> {
  if ((options.osImage ?? options.mrAggregated ?? options.kmsDevice) === undefined) {
    await withdrawRoot(plan, kms, epoch);
    return cancelRoot(plan, kms, epoch);
  }
  if (epoch >= kms.current)
    throw new CommandError(
      'REFUSED',
      `root epoch ${epoch} is not retired: leave out --root-epoch to revoke in every epoch`,
    );
  await removeEntries(plan, kms, options, epoch);
  return cancelAdditions(plan, options, epoch);
}
