import { CommandError } from '../../lib/errors/command-error.js';
import { appEpochFindings, type KeyHistory } from '../../kms/reports/key-history.js';
import { contractFunction, type Hex, keccak, ZERO_ADDRESS, ZERO_HASH } from '../../kms/policy/chain/abi.js';
import { APP, KMS } from '../../kms/policy/chain/functions.js';
import { anyMachineCall } from '../../kms/policy/chain/requests.js';
import { addEntries, appRows, removeEntries, type Rows } from './lists.js';
import type { ChainOptions } from './options.js';
import { accountOf } from './owners.js';
import { ownRules, type Plan } from './plan.js';

export const NO_IMPLEMENTATION =
  'none can be deployed until the owner calls setAppImplementation(<address of a DstackApp implementation>)';

/** Other logs come first when a Safe or a batch sends the transaction. */
const WHERE_ID = `the id is the second topic of the event AppDeployedViaFactory (${keccak('AppDeployedViaFactory(address,address)').slice(0, 10)}…) in the receipt`;
/** Those of applications without and with epochs. */
const INTERFACES = (['0x1e079198', '0xc396c1b0'] as const).map((id) =>
  contractFunction<[Hex], boolean>('supportsInterface(bytes4)', 'bool')(id),
);

/** Rules that refuse a machine although all its entries are there. */
const RESTRICTIONS = [
  ['requireTcbUpToDate()', true, 'requires the TCB status UpToDate, which Nitro does not have'],
  ['requireLaunchTicket()', true, 'requires a launch ticket'],
  ['allowAnyTeeVariant()', false, 'allows only some platforms'],
] as const;

export async function registerApp(
  plan: Plan,
  kms: Rows,
  options: ChainOptions,
  history: () => Promise<KeyHistory>,
): Promise<void> {
  const { head } = plan.view;
  const { appId, composeHash, device, anyDevice = false, appEpoch, activate = false } = options;
  if (appId === undefined || !(await head.hasCode(appId))) return deployApp(plan, kms, options);
  if (!(await isApplication(plan, appId)))
    return plan.note('failed', 'application', `${appId} is not the contract of an application; ${WHERE_ID}`);
  if (await plan.lacks(kms.contract, KMS.registeredApps(appId), 'application', appId))
    plan.add('anybody', kms.contract, 'registerApp(address)', appId);
  const rows = await appRows(plan, appId);
  const allowsAny = anyDevice || (await head.probe(appId, APP.allowAnyDevice)) === true;
  await addEntries(plan, rows, allowsAny ? { ...options, device: [] } : options);
  if (allowsAny && (await plan.lacks(appId, APP.allowAnyDevice, 'device', 'any')))
    plan.add('owner', appId, 'setAllowAnyDevice(bool)', true);
  if (!allowsAny && device === undefined && composeHash !== undefined)
    plan.note('warning', 'device', 'not checked: only listed devices are allowed; give --device');
  for (const [getter, value, rule] of RESTRICTIONS)
    if ((await head.probe(appId, contractFunction(getter, 'bool')())) === value)
      plan.note('warning', 'application', rule);
  if (activate && appEpoch !== undefined && appEpoch !== Number(rows.current)) {
    if (appEpoch < rows.current)
      throw new CommandError('REFUSED', `app epoch ${rows.current} is current, and epochs do not go back`);
    // A new row is empty, and there is no way back.
    if (composeHash === undefined || (!allowsAny && device === undefined))
      throw new CommandError(
        'USAGE',
        '--activate needs the --compose-hash and --device that get keys in the new epoch',
      );
    const { problems, notes } = appEpochFindings(await history(), appId.slice(2).toLowerCase());
    plan.note(
      problems.length === 0 ? 'ok' : 'warning',
      'guests',
      [problems[0] ?? 'none in the audit log would be stranded', ...notes].join('. '),
    );
    plan.add('owner', appId, 'advanceAppEpoch(uint256)', rows.current);
  }
}

/** One with rules of its own may refuse any machine, also by reverting with a reason. DstackKms answers too. */
async function isApplication({ view: { head, config } }: Plan, appId: Hex): Promise<boolean> {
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
  if (options.anyDevice !== true) {
    if (allowsAny === true && options.device !== undefined)
      plan.note('failed', 'device', 'the application allows any device, so this one still gets keys; add --any-device');
  } else if (allowsAny === null) plan.note('failed', 'device', ownRules(appId));
  else if (allowsAny) {
    plan.note('listed', 'device', 'any; afterwards only listed devices get keys');
    plan.add('owner', appId, 'setAllowAnyDevice(bool)', false);
  } else plan.note('ok', 'device', 'only listed devices are allowed');
}

/** Transactions to an address without code succeed and do nothing, so such an id cannot be registered. */
async function deployApp(plan: Plan, kms: Rows, options: ChainOptions): Promise<void> {
  const {
    appId,
    composeHash: [compose, ...more] = [],
    device: devices = [],
    anyDevice = false,
    appEpoch = 0,
  } = options;
  const owner = options.owner ?? (await accountOf(plan, kms.contract, 'owner'));
  const fail = (reason: string): void => plan.note('failed', 'application', reason);
  if (appId !== undefined)
    plan.note('warning', 'application', `there is no contract at ${appId}, so this id gets no keys`);
  if (compose === undefined || more.length > 0 || devices.length !== (anyDevice ? 0 : 1) || appEpoch !== 0)
    return fail('a new one starts in epoch 0 with one --compose-hash, and one --device or --any-device');
  if (owner === null) return fail('a new one needs --owner');
  if ((await plan.view.head.read(kms.contract, KMS.appImplementation)) === ZERO_ADDRESS) return fail(NO_IMPLEMENTATION);
  plan.note('missing', 'application', `a new contract, owned by ${owner}`);
  plan.note('warning', 'application', `deploy the machine with that contract as its id; ${WHERE_ID}`);
  const entries = [anyDevice, devices[0] ?? ZERO_HASH, compose];
  // The contracts of dstack 0.5 have only the shorter form.
  const switches = kms.hasEpochs ? [false, false] : [false];
  const types = kms.hasEpochs ? 'address,bool,bool,bool,bytes32,bytes32' : 'address,bool,bool,bytes32,bytes32';
  plan.add('anybody', kms.contract, `deployAndRegisterApp(${types})`, owner, ...switches, ...entries);
}
