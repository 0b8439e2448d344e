// Asks the contracts what a KMS would ask them. Their lists say which transactions are missing, but only their own
// decision covers every rule, also one that a later version adds.
import type { BootInfo } from '../../attestation/evidence/boot-info.js';
import { PLATFORM_NAMES, platformOf, type TeeVariant } from '../../attestation/tee-variant.js';
import { contractFunction, type Hex, ZERO_HASH } from '../../kms/policy/chain/abi.js';
import { APP } from '../../kms/policy/chain/functions.js';
import type { DecisionRequest } from '../../kms/policy/chain/requests.js';
import { decide } from '../../kms/policy/chain/verdict.js';
import { listAllowed } from './allowed-entries.js';
import { inParallel } from './in-parallel.js';
import type { ChainOptions } from './options.js';
import type { Plan } from './plan.js';
import { appRows, type Rows } from './rows.js';

const VARIANTS = Object.keys(PLATFORM_NAMES) as TeeVariant[];
const REQUIRES_TICKET = contractFunction<[], boolean>('requireLaunchTicket()', 'bool')();
const OTHER_RULE = 'No list of this command covers that rule, so change it with the tools of the contract';

type Request = Omit<DecisionRequest, 'info'>;
type Machine = Partial<Record<'appId' | 'composeHash' | 'mrAggregated' | 'osImageHash' | 'deviceId', Hex>>;

/** Notes the decision on each machine that the options describe, once all their entries are there. */
export async function askContracts(plan: Plan, kms: Rows, options: ChainOptions, isCheck: boolean): Promise<void> {
  const { rootEpoch = null, appEpoch = null, mrAggregated = [], kmsDevice, osImage } = options;
  if (plan.steps.length > 0 || plan.findings.some(({ status }) => status !== 'ok' && status !== 'warning')) return;
  // A contract denies every request for an epoch that is not current yet.
  if ((rootEpoch ?? 0) > kms.current) return;
  if (osImage !== undefined && kmsDevice !== undefined) {
    const operation = kms.rootCount === 0n ? 'kms_bootstrap' : 'kms_serve';
    const request = { as: 'kms', operation, wanted: { rootEpoch, appEpoch: null } } as const;
    for (const measurement of mrAggregated)
      for (const machines of combinations({ mrAggregated: measurement }, each(osImage), each(kmsDevice)))
        await noteDecision(plan, `the KMS ${measurement}`, request, machines);
  }

  const { appId } = plan;
  // Only a check searches the events for what the options leave out.
  if (appId === undefined || !(isCheck || (osImage && options.composeHash))) return;
  const app = await appRows(plan, appId);
  if ((appEpoch ?? 0) > app.current) return;
  if ((await plan.view.head.probe(appId, REQUIRES_TICKET)) === true)
    return plan.note('warning', 'decision', 'not checked: the application requires a launch ticket');
  const allowsAny = (await plan.view.head.probe(appId, APP.allowAnyDevice)) !== false;
  const versions = options.composeHash ?? (await listed(plan, app, '--compose-hash', appEpoch));
  if (versions.length === 0) return;
  const images = osImage ? each(osImage) : [await listed(plan, kms, '--os-image', rootEpoch)];
  const devices = options.device
    ? each(options.device)
    : [allowsAny ? [] : await listed(plan, app, '--device', appEpoch)];
  const request = { as: 'app', operation: 'app_get_key', wanted: { rootEpoch, appEpoch } } as const;
  for (const composeHash of versions)
    for (const machines of combinations({ appId, composeHash }, images, devices))
      await noteDecision(plan, `the version ${composeHash}`, request, machines);
}

/** Each value that was named must pass. Of those that were only found, one is enough. */
type Choices = readonly (readonly Hex[])[];
const each = (named: readonly Hex[]): Choices => named.map((value) => [value]);

function combinations(machine: Machine, images: Choices, devices: Choices): Machine[][] {
  const orZero = (values: readonly Hex[]): readonly Hex[] => (values.length === 0 ? [ZERO_HASH] : values);
  return images.flatMap((someImages) =>
    devices.map((someDevices) =>
      orZero(someImages).flatMap((osImageHash) =>
        orZero(someDevices).map((deviceId) => ({ ...machine, osImageHash, deviceId })),
      ),
    ),
  );
}

async function listed(plan: Plan, rows: Rows, option: string, epoch: number | null): Promise<Hex[]> {
  const { entries } = await listAllowed(plan.branch(), rows);
  const row = epoch ?? Number(rows.current);
  return entries.filter((entry) => entry.option === option && entry.epochs.includes(row)).map(({ value }) => value);
}

async function noteDecision(plan: Plan, subject: string, request: Request, machines: Machine[]): Promise<void> {
  const reasons = new Set<string>();
  for (const machine of machines) {
    const verdicts = await inParallel(VARIANTS, async (variant) => ({
      platform: platformOf(variant),
      verdict: await decide(plan.view, { ...request, info: bootInfoOf(machine, variant) }),
    }));
    const allowed = verdicts.filter(({ verdict }) => verdict.isAllowed).map(({ platform }) => platform);
    const where = allowed.length === VARIANTS.length ? '' : ` only on ${allowed.join(', ')}`;
    if (allowed.length > 0) return plan.note('ok', 'decision', `the contracts allow ${subject}${where}`);
    for (const { verdict } of verdicts) if (!verdict.isAllowed) reasons.add(verdict.reason);
  }
  const [only, ...others] = machines;
  const remedy = only?.osImageHash === ZERO_HASH ? 'Register its OS image' : OTHER_RULE;
  const image = others.length > 0 || only?.osImageHash === ZERO_HASH ? '' : ` on the OS image ${only?.osImageHash}`;
  plan.note('failed', 'decision', `the contracts deny ${subject}${image}: ${[...reasons].join('; ')}. ${remedy}`);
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
