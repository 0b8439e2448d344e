import { CommandError } from '../../lib/errors/command-error.ts';
import { contractFunction, type Hex } from '../../kms/policy/chain/abi.ts';
import type { View } from '../../kms/policy/chain/block.ts';
import { APP, KMS } from '../../kms/policy/chain/functions.ts';
import { anyMachineCall } from '../../kms/policy/chain/requests.ts';
import { KEEP_APP_EPOCH, stepsAfter, strandingRefusal } from '../shared/project/new-keys.ts';
import { addEntries } from './add-entries.ts';
import { ADVANCE_APP, ANY_DEVICE } from './known-calls.ts';
import { findOrCreateApp, WHERE_ID } from './new-application.ts';
import { strandedByAppEpoch } from './new-keys.ts';
import { warnOfLapses } from './next-epoch.ts';
import type { ChainOptions } from './options.ts';
import { ownRules, type Plan } from './plan.ts';
import { removeEntries } from './remove-entries.ts';
import { appRows, type Rows } from './rows.ts';

/** Those of applications without and with epochs. */
const INTERFACES = (['0x1e079198', '0xc396c1b0'] as const).map((id) =>
  contractFunction<[Hex], boolean>('supportsInterface(bytes4)', 'bool')(id),
);

const HAS_IMAGE = contractFunction<[bigint, Hex], boolean>('allowedOsImagesAtEpoch(uint256,bytes32)', 'bool');

export async function registerApp(
  plan: Plan,
  kms: Rows,
  options: ChainOptions,
  action: 'check' | 'register',
): Promise<void> {
  const { head } = plan.view;
  const { composeHash, device, anyDevice = false, appEpoch, activate = false } = options;
  const exists = options.appId !== undefined && (await head.hasCode(options.appId));
  const appId = exists ? options.appId : await findOrCreateApp(plan, kms, options);
  plan.appId = appId;
  if (appId === undefined) return;
  if (!(await isApplication(plan.view, appId)))
    return plan.note('failed', 'application', `${appId} is not the contract of an application; ${WHERE_ID}`);
  if (await plan.lacks(kms.contract, KMS.registeredApps(appId), 'application', appId))
    plan.add('anybody', kms.contract, 'registerApp(address)', appId);
  const rows = await appRows(plan, appId);
  const allowsAny = anyDevice || (await head.probe(appId, APP.allowAnyDevice)) === true;
  // A command that names only devices lists them even now, so that they go on working once `--any-device` is revoked.
  const listsDevices = !allowsAny || (action === 'register' && !anyDevice && composeHash === undefined);
  await addEntries(plan, rows, listsDevices ? options : { ...options, device: [] });
  if (anyDevice) plan.accept(appId, ANY_DEVICE, true);
  if (allowsAny && (await plan.lacks(appId, APP.allowAnyDevice, 'device', 'any')))
    plan.add('owner', appId, ANY_DEVICE, true);
  if (!allowsAny && device === undefined && composeHash !== undefined)
    plan.note('warning', 'device', 'not checked: only listed devices are allowed; give --device');
  if (activate && appEpoch !== undefined && appEpoch !== Number(rows.current)) {
    if (appEpoch < rows.current)
      throw new CommandError('REFUSED', `app epoch ${rows.current} is current, and epochs do not go back`);
    // A new row is empty, and there is no way back.
    if (composeHash === undefined || (!allowsAny && device === undefined))
      throw new CommandError(
        'USAGE',
        '--activate needs the --compose-hash and --device that get keys in the new epoch',
      );
    await demandImagesInNextEpoch(plan, rows);
    const stranded = await strandedByAppEpoch(plan, kms, rows, options);
    if (stranded.length > 0) throw new CommandError('REFUSED', strandingRefusal(stranded, KEEP_APP_EPOCH).join('\n'));
    for (const step of stepsAfter(options)) plan.note('warning', 'application', `once that epoch is current: ${step}`);
    await warnOfLapses(plan, rows, options);
    plan.add('owner', appId, ADVANCE_APP, rows.current);
  }
}

/** No contract can be asked about an epoch before it is current, and an application's own list of OS images begins empty in each. */
async function demandImagesInNextEpoch(plan: Plan, { contract, current }: Rows): Promise<void> {
  const { head } = plan.view;
  if ((await head.probe(contract, APP.allowAnyOsImage)) !== false) return;
  const images = (await plan.historyOf(contract)).changes.filter(({ list }) => list.option === 'osImage');
  for (const image of images) {
    const has = async (row: bigint): Promise<boolean> =>
      (await head.probe(contract, HAS_IMAGE(row, image.value))) === true;
    if ((await has(current)) && !(await has(current + 1n)))
      throw new CommandError(
        'REFUSED',
        `the application allows only its own OS images, and app epoch ${current + 1n} lacks ${image.value}: first call addOsImageHashAtEpoch on ${contract}, or remove that image from app epoch ${current}`,
      );
  }
}

/** One with rules of its own may refuse any machine, also by reverting with a reason. DstackKms answers too. */
export async function isApplication({ head, config }: View, appId: Hex): Promise<boolean> {
  if (appId === config.kmsContract) return false;
  const answer = await head.call(appId, anyMachineCall(appId));
  if (answer.kind === 'returned' || (answer.kind === 'reverted' && answer.reason !== '')) return true;
  for (const call of INTERFACES) if ((await head.probe(appId, call)) === true) return true;
  return false;
}

export async function revokeApp(plan: Plan, appId: Hex, options: ChainOptions): Promise<void> {
  const { head } = plan.view;
  if (!(await head.hasCode(appId))) return plan.note('failed', 'application', `there is no contract at ${appId}`);
  await removeEntries(plan, await appRows(plan, appId), options);
  const allowsAny = await head.probe(appId, APP.allowAnyDevice);
  if (options.anyDevice === true) plan.accept(appId, ANY_DEVICE, false);
  if (options.anyDevice !== true) {
    if (allowsAny === true && options.device !== undefined)
      plan.note('failed', 'device', 'the application allows any device, so this one still gets keys; add --any-device');
  } else if (allowsAny === null) plan.note('failed', 'device', ownRules(appId));
  else if (allowsAny) {
    plan.note('listed', 'device', 'any; afterwards only listed devices get keys');
    plan.add('owner', appId, ANY_DEVICE, false);
  } else await plan.noteAbsence(appId, 'device', 'only listed devices are allowed');
}
