// Asks the contracts what a KMS would ask them. Their lists say which transactions are missing, but only their own
// decision covers every rule, also one that a later version adds.
import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { PLATFORM_NAMES, platformOf, type TeeVariant } from '../../attestation/tee-variant.ts';
import { type Call, contractFunction, type Hex, ZERO_HASH } from '../../kms/policy/chain/abi.ts';
import { APP } from '../../kms/policy/chain/functions.ts';
import { epochCall, oldCall } from '../../kms/policy/chain/requests.ts';
import { decide } from '../../kms/policy/chain/verdict.ts';
import { inParallel } from './in-parallel.ts';
import { isNameMarker, type List } from './known-calls.ts';
import type { ChainOptions } from './options.ts';
import type { Plan } from './plan.ts';
import { appRows, type Rows } from './rows.ts';

const VARIANTS = Object.keys(PLATFORM_NAMES) as TeeVariant[];
const REQUIRES_TICKET = contractFunction<[], boolean>('requireLaunchTicket()', 'bool')();
const OTHER_RULE = 'If these commands have no option for that rule, change it with the tools of the contract';

type Machine = Partial<Record<'appId' | 'composeHash' | 'mrAggregated' | 'osImageHash' | 'deviceId', Hex>>;
type Ask = (info: BootInfo) => Promise<{ readonly isAllowed: boolean; readonly reason?: string }>;

/** Notes the decision on each machine that the options describe, once all their entries are there. */
export async function askContracts(plan: Plan, kms: Rows, options: ChainOptions): Promise<void> {
  const { rootEpoch = null, mrAggregated = [], kmsDevice = [], osImage = [] } = options;
  if (plan.steps.length > 0 || plan.findings.some(({ status }) => status !== 'ok' && status !== 'warning')) return;
  // A contract denies every request for an epoch that is not current yet.
  if ((rootEpoch ?? 0) > kms.current) return;
  const operation = kms.rootCount === 0n ? 'kms_bootstrap' : 'kms_serve';
  const ask: Ask = (info) => decide(plan.view, { as: 'kms', operation, wanted: { rootEpoch, appEpoch: null }, info });
  for (const measurement of mrAggregated)
    for (const osImageHash of osImage)
      for (const deviceId of kmsDevice)
        await noteDecision(plan, `the KMS ${measurement}`, ask, [{ mrAggregated: measurement, osImageHash, deviceId }]);
  if (plan.appId !== undefined) await askAboutApp(plan, await appRows(plan, plan.appId), options);
}

/** DstackKms can be asked only about a named OS image. Without one, the application's own contract decides. */
async function askAboutApp(plan: Plan, app: Rows, options: ChainOptions): Promise<void> {
  const { rootEpoch = null, appEpoch = null, composeHash, osImage, device } = options;
  const { contract: appId } = app;
  const { head } = plan.view;
  if ((appEpoch ?? 0) > app.current) return;
  if ((await head.probe(appId, REQUIRES_TICKET)) === true)
    return plan.note('warning', 'decision', 'not checked: the application requires a launch ticket');
  const request = { as: 'app', operation: 'app_get_key', wanted: { rootEpoch, appEpoch } } as const;
  const ask: Ask = async (info) => {
    if (osImage !== undefined) return decide(plan.view, { ...request, info });
    const outcome = await head.call(appId, (app.hasEpochs ? epochCall : oldCall)({ ...request, info }));
    return outcome.kind === 'returned' ? outcome.value : { isAllowed: false, reason: outcome.reason };
  };
  const found = (option: List['option']): Promise<Hex[]> =>
    listed(plan, appId, option, BigInt(appEpoch ?? app.current));
  // Each value that was named must pass. Of those that were only found, one is enough.
  const choices = async (named: readonly Hex[] | undefined, option: List['option'], anyIf: Call<boolean>) => {
    if (named !== undefined) return named.map((value) => [value]);
    const values = (await head.probe(appId, anyIf)) === false ? await found(option) : [];
    return [values.length === 0 ? [ZERO_HASH] : values];
  };
  if (osImage === undefined && composeHash !== undefined)
    plan.note('warning', 'decision', 'the OS image is not checked: pass --os-image');
  const images = await choices(osImage, 'osImage', APP.allowAnyOsImage);
  const devices = await choices(device, 'device', APP.allowAnyDevice);
  const isListing = (osImage ?? device ?? options.anyDevice ?? options.newApp) === undefined;
  for (const version of composeHash ?? (isListing ? (await found('composeHash')).slice(-1) : []))
    for (const someImages of images)
      for (const someDevices of devices) {
        const machines = someImages.flatMap((osImageHash) =>
          someDevices.map((deviceId) => ({ appId, composeHash: version, osImageHash, deviceId })),
        );
        const image = osImage === undefined ? '' : ` on the OS image ${someImages.join()}`;
        await noteDecision(plan, `the version ${version}${image}`, ask, machines);
      }
}

/** The values in one of an application's lists, by its events, the newest last. */
async function listed(plan: Plan, appId: Hex, option: List['option'], row: bigint): Promise<Hex[]> {
  const values = new Set<Hex>();
  for (const { list, value, adds, epoch } of (await plan.historyOf(appId)).changes)
    if (list.option === option && epoch === row && !isNameMarker(value)) values[adds ? 'add' : 'delete'](value);
  return [...values];
}

async function noteDecision(plan: Plan, subject: string, ask: Ask, machines: readonly Machine[]): Promise<void> {
  const reasons = new Set<string | undefined>();
  for (const machine of machines) {
    const verdicts = await inParallel(VARIANTS, (variant) => ask(bootInfoOf(machine, variant)));
    const allowed = VARIANTS.filter((_, index) => verdicts[index]?.isAllowed).map(platformOf);
    const where = allowed.length === VARIANTS.length ? '' : ` only on ${allowed.join(', ')}`;
    if (allowed.length > 0) return plan.note('ok', 'decision', `${subject} is allowed${where}`);
    for (const { reason } of verdicts) reasons.add(reason);
  }
  plan.note('failed', 'decision', `${subject} is denied: ${[...reasons].join('; ')}. ${OTHER_RULE}`);
}

/** A machine with current firmware. AWS reports no TCB status. */
function bootInfoOf(machine: Machine, teeVariant: TeeVariant): BootInfo {
  const plain = (name: keyof Machine): string => machine[name]?.slice(2) ?? '';
  return {
    teeVariant,
    appId: plain('appId'),
    composeHash: plain('composeHash'),
    mrAggregated: plain('mrAggregated'),
    osImageHash: plain('osImageHash'),
    deviceId: plain('deviceId'),
    mrSystem: '',
    instanceId: '',
    keyProviderInfo: '',
    tcbStatus: platformOf(teeVariant).startsWith('nitro') ? '' : 'UpToDate',
    advisoryIds: [],
  };
}
